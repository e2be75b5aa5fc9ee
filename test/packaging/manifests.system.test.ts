/**
 * Runs nodes with the arguments, environment, users and files from compose.yaml and
 * kubernetes.yaml. Containers are imitated with namespaces, so no container engine is needed. Set
 * `UPDATES=30` for a long series of rolling updates.
 */
import { execFileSync } from 'node:child_process'
import { mkdtempSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { parse, parseAllDocuments } from 'yaml'
import { bundle } from '../support/bundle.ts'
import { fullTest } from '../support/full-level.ts'
import { isFullLevel } from '../support/level.ts'
import { hasPrerequisites, makeTempDirectory } from '../support/machine.ts'
import { codeBlocksOf, example, read } from '../support/manual-pages.ts'
import { until } from '../support/wait.ts'
import {
  ContainerNetwork,
  imageUser,
  startProcess,
  type Container,
} from '../support/pbx/container-network.ts'
import { plainAsterisk } from '../support/pbx/plain-asterisk.ts'
import type { PbxTemplate } from '../support/pbx/server.ts'
import { bareEnv } from '../support/home.ts'

const updateCount = Number(process.env['UPDATES'] ?? 1)
const [composeDirectory, kubernetesDirectory] = [makeTempDirectory(), makeTempDirectory()]

/**
 * Runs shell commands from the manual in a directory, and returns a function that reads the files
 * they created.
 */
async function runManualCommands(
  directory: string,
  commands: string,
): Promise<(name: string) => string> {
  const lampfield = `lampfield() { '${process.execPath}' '${await bundle('src/app/cli/main.ts')}' "$@"; }`
  execFileSync('sh', ['-ec', `${lampfield}\n${commands}`], {
    cwd: directory,
    env: bareEnv(),
  })
  return (name) => readFileSync(join(directory, name), 'utf8')
}

/** Mounts root-owned files read-only into a container, like a secret or a config map. */
async function mountReadOnly(
  { system }: Container,
  directory: string,
  files: Record<string, string>,
  group: number,
  mode: string,
): Promise<void> {
  await system.run(`mkdir -p ${directory} && mount -t tmpfs -o mode=755 tmpfs ${directory}`)
  for (const [name, text] of Object.entries(files)) await system.write(`${directory}/${name}`, text)
  await system.run(
    `cd ${directory} && chown 0:${group} * && chmod ${mode} * && mount -o remount,ro ${directory}`,
  )
}

const makeVolume = ({ system }: Container) =>
  system.run(`install -d -o ${imageUser.uid} -g ${imageUser.gid} -m 700 /var/lib/lampfield`)

interface RunningContainer extends Container {
  terminate(): Promise<void>
  saveVolume(): void
}

/** Stops the nodes at once, and removes their containers. Only their volumes remain. */
async function removeAll(containers: readonly RunningContainer[]): Promise<void> {
  await Promise.all(containers.map((container) => container.terminate()))
  for (const container of containers) {
    container.saveVolume()
    await container.remove()
  }
}

const pbxTemplate = (include: string): PbxTemplate => ({
  suite: plainAsterisk.suite,
  files: {
    'pjsip.conf': `[udp]\ntype = transport\nprotocol = udp\nbind = 0.0.0.0\n${include}`,
    'extensions.conf': plainAsterisk.files['extensions.conf']!,
  },
})

describe.runIf(hasPrerequisites('root', 'ip', 'mmdebstrap'))('the container manifests', () => {
  test('the nodes of compose.yaml find each other, and keep their values after "down"', async (t) => {
    const { services, secrets, volumes } = parse(read('src/packaging/compose.yaml'), {
      merge: true,
    })
    const readCreatedFile = await runManualCommands(
      composeDirectory,
      example('containers.md', 'chgrp'),
    )
    const network = new ContainerNetwork(t, Object.keys(services).length)

    const startService = async (service: any) => {
      const container = await network.create(
        service.networks.default.aliases[0],
        pbxTemplate(''),
        false,
      )
      await container.system.run(`hostname ${service.hostname}`)

      // Compose bind-mounts a secret, so the container sees the group and mode of the file on the
      // host.
      const [secret] = service.secrets
      const { gid, mode } = statSync(join(composeDirectory, secrets[secret].file))
      const files = { [secret]: readCreatedFile(secrets[secret].file) }
      await mountReadOnly(container, '/run/secrets', files, gid, (mode & 0o777).toString(8))

      const [volume, path] = service.volumes[0].split(':')
      expect(volumes).toHaveProperty(volume)
      await makeVolume(container)
      const saveVolume = network.attachVolume(container, volume, path)
      await container.system.run(`mount --bind ${path} ${path} && mount -o remount,bind,ro /`)

      const node = startProcess(container, {
        args: service.command,
        env: service.environment,
        group: Number(service.group_add[0]),
      })
      return { ...container, ...node, saveVolume, service }
    }
    const up = async () => {
      const nodes = await Promise.all(Object.values(services).map(startService))
      for (const { exec, service } of nodes) {
        await expect.poll(() => exec('check --others 2')).toMatch(/all agree$/)
        expect(await exec(service.healthcheck.test.slice(2).join(' '))).not.toMatch(/exit \d$/)
      }
      return nodes
    }

    const nodes = await up()
    await nodes[0]!.exec('db put desk 104 Ann')

    // The full level also replaces the containers one at a time.
    for (const [index, old] of isFullLevel ? nodes.entries() : []) {
      await removeAll([old])
      const node = (nodes[index] = await startService(old.service))
      await expect.poll(() => node.exec('check --others 2')).toMatch(/all agree$/)
      expect(await node.exec('db get desk 104')).toBe('Ann')
    }
    await removeAll(nodes)

    for (const { exec } of await up()) expect(await exec('db get desk 104')).toBe('Ann')
  })

  fullTest.for(['IPv4', 'IPv6'] as const)(
    'kubernetes.yaml loses no value and no server in updates, or if scaled to zero, with %s',
    { timeout: 300_000 + updateCount * 120_000 },
    async (family, t) => {
      const [service, statefulSet] = parseAllDocuments(read('src/packaging/kubernetes.yaml')).map(
        (document) => document.toJS(),
      )
      const { containers, initContainers, volumes, securityContext } =
        statefulSet.spec.template.spec
      const [[asterisk], [sidecar]] = [containers, initContainers]
      // As a native sidecar, Lampfield stops after Asterisk. It has no readiness or liveness probe,
      // so that a stalled node cannot make the pod unready.
      expect([sidecar.restartPolicy, sidecar.readinessProbe, sidecar.livenessProbe]).toEqual([
        'Always',
        undefined,
        undefined,
      ])
      expect(service.spec).toMatchObject({
        clusterIP: 'None',
        publishNotReadyAddresses: true,
        selector: statefulSet.spec.template.metadata.labels,
      })
      expect(statefulSet.spec.podManagementPolicy).toBe('Parallel')
      const readCreatedFile = await runManualCommands(
        mkdtempSync(join(kubernetesDirectory, family)),
        example('containers.md', 'asterisk config'),
      )
      /**
       * Returns the files that the manual's `kubectl create` command puts into a secret or config
       * map.
       */
      const filesOf = (name: string): Record<string, string> => {
        const line = new RegExp(`kubectl create .* ${name} (.*)`).exec(
          read('src/manual/containers.md'),
        )![1]!
        return Object.fromEntries(
          line.match(/(?<==)\S+/g)!.map((fileName) => [fileName, readCreatedFile(fileName)]),
        )
      }
      const network = new ContainerNetwork(t, statefulSet.spec.replicas, 'Kubernetes', family)

      const startPod = async (ordinal: number) => {
        const container = await network.create(
          service.metadata.name,
          pbxTemplate('#include lampfield/pjsip.conf\n'),
          false,
        )
        const podName = `${statefulSet.metadata.name}-${ordinal}`
        await container.system.run(
          `hostname ${podName}; echo ${container.address} ${podName} >>/etc/hosts`,
        )

        const { fsGroup } = securityContext
        for (const { name, mountPath } of [...asterisk.volumeMounts, ...sidecar.volumeMounts]) {
          const { secret, configMap } = volumes.find((volume: any) => volume.name === name) ?? {}
          if (secret !== undefined) {
            await mountReadOnly(
              container,
              mountPath,
              filesOf(secret.secretName),
              fsGroup,
              secret.defaultMode.toString(8),
            )
          } else if (configMap !== undefined) {
            await mountReadOnly(container, mountPath, filesOf(configMap.name), fsGroup, '644')
          }
        }

        // The kubelet gives the group of the pod access to all files of a persistent volume.
        const [claim] = statefulSet.spec.volumeClaimTemplates
        const { mountPath } = sidecar.volumeMounts.find(
          ({ name }: any) => name === claim.metadata.name,
        )
        await container.system.run(`install -d -m 2775 ${mountPath}`)
        const saveVolume = network.attachVolume(container, podName, mountPath)
        await container.system.run(
          `chgrp -R ${fsGroup} ${mountPath} && chmod -R g+rwX ${mountPath}`,
        )

        const node = startProcess(container, {
          args: sidecar.args,
          env: Object.fromEntries(sidecar.env.map(({ name, value }: any) => [name, value])),
          user: { uid: sidecar.securityContext.runAsUser, gid: sidecar.securityContext.runAsGroup },
          group: fsGroup,
        })
        const probe = async ({ httpGet: { path, port } }: any): Promise<boolean> => {
          const requestScript = `exec 3<>/dev/tcp/${container.address}/${port}; printf "GET ${path} HTTP/1.0\\r\\n\\r\\n" >&3; head -1 <&3`
          return (await container.system.run(`bash -c '${requestScript}' || true`)).includes(
            ' 200 ',
          )
        }
        await until(() => probe(sidecar.startupProbe))
        if (family === 'IPv6') await container.system.run(example('containers.md', 'md5sum'))
        await container.system.startAsterisk()
        return { ...container, ...node, saveVolume }
      }

      const scaleUp = () =>
        Promise.all(
          Array.from({ length: statefulSet.spec.replicas }, (_, ordinal) => startPod(ordinal)),
        )

      let pods = await scaleUp()
      for (const pod of pods) {
        await expect.poll(() => pod.exec('check --others 2')).toMatch(/all agree$/)
      }
      await pods[0]!.system.console('devstate change Custom:night INUSE')
      await expect.poll(() => pods[1]!.exec('get Custom:night')).toBe('INUSE')
      await pods[1]!.exec('mwi set 100@default 2 1')

      const expectValues = async (message: string): Promise<void> => {
        for (const pod of pods) {
          const values = [await pod.exec('get Custom:night'), await pod.exec('mwi get 100@default')]
          expect(values, message).toEqual(['INUSE', '2 new, 1 old'])
          await expect.poll(() => pod.system.device('Custom:night'), { message }).toBe('INUSE')
          await expect.poll(() => pod.exec('check --others 2'), { message }).toMatch(/all agree$/)
        }
      }

      for (let update = 1; update <= updateCount; update += 1) {
        for (const [ordinal, old] of pods.entries()) {
          await old.system.killAsterisk()
          await removeAll([old])
          pods[ordinal] = await startPod(ordinal)
        }
        await expectValues(`update ${update}`)
      }

      for (const pod of pods) await pod.system.killAsterisk()
      await removeAll(pods)
      pods = await scaleUp()
      await expectValues('after scaling to zero')
    },
  )

  fullTest(
    'a node on two networks finds its Asterisk by name, even after either is replaced',
    async (t) => {
      const network = new ContainerNetwork(t, 2, 'Docker')
      const conf = codeBlocksOf('src/manual/containers.md').find(({ text }) =>
        text.includes('sip_listen'),
      )!.text
      const startNode = async () => {
        const container = await network.create('lampfield', pbxTemplate(''), false)
        await container.system.write('/etc/lampfield/lampfield.conf', conf)
        // Imitate Docker, which resolves a container's own name to its address on the first network.
        await container.system.run(
          'ip address add 172.30.0.2/24 dev lo; echo 172.30.0.2 lampfield >>/etc/hosts',
        )
        await makeVolume(container)
        return {
          ...container,
          ...startProcess(container, { args: ['start', '--no-mdns'], env: {} }),
        }
      }
      let node = await startNode()
      const template = pbxTemplate(await node.exec('asterisk config'))
      let asterisk = await network.create('asterisk', template, true)
      const expectStatesReplicate = async (name: string): Promise<void> => {
        await asterisk.system.console(`devstate change Custom:from-${name} INUSE`)
        await expect.poll(() => node.exec(`get Custom:from-${name}`)).toBe('INUSE')
        await node.exec(`set PJSIP/to-${name} RINGING`)
        await expect.poll(() => asterisk.system.device(`PJSIP/to-${name}`)).toBe('RINGING')
        await expect.poll(() => node.exec('asterisk status')).not.toMatch(/exit \d$/)
      }
      await expectStatesReplicate('first')
      await asterisk.remove()
      await expect.poll(() => node.exec('get Custom:from-first')).toBe('INVALID')
      asterisk = await network.create('asterisk', template, true)
      await expectStatesReplicate('second')
      await node.remove()
      node = await startNode()
      await expectStatesReplicate('third')
    },
  )
})
