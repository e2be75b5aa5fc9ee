/** Imitates the configuration files, dialplan and firewall of a FreePBX server. */
import { contactOf } from './phone.ts'
import type { PbxTemplate, PbxServer } from './server.ts'

export interface FreepbxOptions {
  readonly extensions: readonly number[]
  /** A dialplan pattern for the numbers that a simulated outbound route sends to other servers. */
  readonly route?: string
  /** The SIP port on which PJSIP listens. */
  readonly port?: number
  /**
   * The numbers that are served by a test `Phone`, where 49 is the carrier. For all other numbers,
   * Asterisk answers the call itself.
   */
  readonly phones?: readonly number[]
  /** Additional devices of each user, for example `{ 100: [99100] }`. */
  readonly devices?: Readonly<Record<number, readonly number[]>>
  /**
   * The address of the server behind trunk 3 (PJSIP) and trunk 4 (IAX2). Trunk 1 is the carrier.
   */
  readonly sister?: string
  /** The address of another server, which is reached through trunk 2 (PJSIP). */
  readonly branch?: string
  /**
   * Outbound routes, as dial patterns with the trunks to try in order, for example `{ _2XX: [3, 1]
   * }`.
   */
  readonly routes?: Readonly<Record<string, readonly number[]>>
  /** The trunk that each route uses as its destination on congestion, for example `{ _2XX: 1 }`. */
  readonly congestionTrunks?: Readonly<Record<string, number>>
  /** The members of the ring group, which has FreePBX's option "Enable Call Pickup" turned off. */
  readonly ringGroupMembers?: readonly number[]
  /** The extension number of the ring group. Defaults to 600. */
  readonly group?: number
  /** The value of FreePBX's setting "Use bad-number Context". */
  readonly hasBadNumberContext?: boolean
}

/**
 * Returns an Asterisk configuration with FreePBX's layout: the files that "Apply Config"
 * regenerates, the custom files left to the administrator, and the devices of its switches.
 * FreePBX's GUI, its sounds and most of its applications are not included.
 */
export const freepbx = (options: FreepbxOptions): PbxTemplate => ({
  suite: 'bullseye',
  files: {
    ...generatedFiles(options),
    ...Object.fromEntries(customFiles.map((name) => [name, ''])),
  },
})

/** A `systemctl` stub that starts and stops the daemon as the package's systemd unit specifies. */
const systemctlScript = `#!/bin/sh
value() {
  sed -n "s/^$1=//p" /usr/lib/systemd/system/lampfield.service
}
end() {
  pid=$(cat /run/lampfield.pid) && kill -"$1" "$pid" && while kill -0 "$pid"; do sleep 0.02; done
}
begin() {
  user=$(value User)
  export STATE_DIRECTORY=/var/lib/$(value StateDirectory)
  install -d -o "$user" -g "$user" -m "$(value StateDirectoryMode)" "$STATE_DIRECTORY"
  export $(value Environment) HOME=$STATE_DIRECTORY
  cd /
  setsid setpriv --reuid="$user" --regid="$user" --init-groups --bounding-set=-all --no-new-privs \\
    $(value ExecStart) </dev/null >>/var/log/lampfield 2>&1 &
  echo $! >/run/lampfield.pid
}
case $1 in
  start) begin ;;
  stop) end TERM ;;
  restart) end USR2; begin ;;
esac 2>/dev/null`

/**
 * Replaces the test bundle on a server with the Debian package, and starts the daemon. `file` is
 * relative to the repository root.
 */
export async function installPackage(server: PbxServer, file: string): Promise<void> {
  await server.run(
    `rm /usr/local/bin/lampfield; DEBIAN_FRONTEND=noninteractive apt install -y /srv/${file} </dev/null`,
  )
  await server.write('/usr/local/bin/systemctl', systemctlScript)
  // Give the service the key that all test servers share.
  await server.run(
    'install -D -o lampfield -m 600 ~/.lampfield.key /var/lib/lampfield/.lampfield.key',
  )
  await server.run('systemctl start')
}

/**
 * Returns `nft` rules that imitate the FreePBX firewall. Multicast is accepted from anywhere, but
 * connections only from the trusted networks in "Connectivity > Firewall > Networks".
 */
export const firewallRules = (trusted?: string): string => `add table inet freepbx
delete table inet freepbx
table inet freepbx {
  chain input {
    type filter hook input priority 0; policy drop;
    iif lo accept
    ct state established,related accept
    meta l4proto icmp accept
    meta pkttype multicast accept
    ${trusted === undefined ? '' : `ip saddr ${trusted} accept`}
    reject
  }
}`

/**
 * Resets the owner and mode of Asterisk's configuration files, as FreePBX does at every start. It then
 * applies the rules for single files in freepbx_chown.conf.
 */
export const resetPermissionsCommand = String.raw`cd /etc/asterisk; chown -R asterisk: .; chmod 664 *.conf
cat freepbx_chown.conf 2>/dev/null | sed -n 's/ *;.*//; s/^file = //p' | while IFS=, read -r file mode user group; do
  chmod "$mode" "$file"; chown "$user:$group" "$file"
done`

/**
 * The files for the administrator's own configuration, which FreePBX creates empty and never edits.
 */
const customFiles = [
  'extensions_custom.conf',
  'extensions_override_freepbx.conf',
  'pjsip_custom.conf',
  'pjsip_custom_post.conf',
  'pjsip.endpoint_custom.conf',
  'queues_custom.conf',
  'queues_post_custom.conf',
]

/**
 * A dialplan step that sets AMPUSER to the caller, or to nothing if the phone belongs to another
 * server.
 */
const identifyUser =
  'Set(AMPUSER=${IF(${DB_EXISTS(DEVICE/${CALLERID(num)}/dial)}?${CALLERID(num)})})'

/**
 * Builds the separate pickup extension that FreePBX generates for each member of a ring group,
 * which also picks up calls to the group.
 */
const memberPickup = (
  group: number,
  member: number,
): string => `exten => **${member},1,${identifyUser}
 same => n,Set(PICKUP_EXTEN=\${AMPUSER})
 same => n,Pickup(${member}&${member}@PICKUPMARK&${group}@from-internal)
 same => n,Hangup()
`

/**
 * Builds the pickup extension of a ring group, which only members may use. FreePBX checks
 * membership in 10 steps before it sets PICKUP_EXTEN. Its `Pickup()` names no context, so the call
 * must still be in from-internal.
 */
const groupPickup = (
  group: number,
  members: readonly number[],
): string => `exten => **${group},1,Set(MEMBERS=${members.join('-')})
 same => n,${identifyUser}
 same => n,Set(INDEX=1)
 same => n,Set(COUNT=\${FIELDQTY(MEMBERS,-)})
 same => n,While($[\${INDEX} <= \${COUNT}])
 same => n,Set(MEMBER=\${CUT(MEMBERS,-,\${INDEX})})
 same => n,GotoIf($["\${MEMBER}" = "\${AMPUSER}"]?pickup)
 same => n,Set(INDEX=$[\${INDEX} + 1])
 same => n,EndWhile()
 same => n,Hangup()
 same => n(pickup),Set(PICKUP_EXTEN=\${AMPUSER})
 same => n,Pickup(${group})
 same => n,Hangup()
`

/** Returns the files that FreePBX regenerates on "Apply Config", by name. */
export function generatedFiles(options: FreepbxOptions): Record<string, string> {
  const {
    extensions,
    route = '_9.',
    port = 5060,
    phones = [],
    devices = {},
    sister = '192.0.2.1',
    branch,
    routes = {},
    congestionTrunks = {},
    ringGroupMembers = [],
    group = 600,
    hasBadNumberContext = true,
  } = options
  const forEachExtension = (text: (extension: number) => string): string =>
    extensions.map(text).join('')
  const contact = (number: number): string =>
    phones.includes(number) ? contactOf(number) : `sip:${number}@127.0.0.1:${port}`
  const dialString = (extension: number): string =>
    [extension, ...(devices[extension] ?? [])].map((device) => `PJSIP/${device}`).join('&')
  const endpoint = (name: string | number, uri: string): string =>
    `[${name}]\ntype=endpoint\naors=${name}\ncontext=from-internal\nallow=ulaw\ndirect_media=no\n[${name}]\ntype=aor\ncontact=${uri}\n`
  const trunk = (name: string, host: string): string =>
    `${endpoint(name, `sip:${host}`)}[${name}]\ntype=identify\nendpoint=${name}\nmatch=${host}\n`
  const outboundRoute = ([pattern, trunks]: readonly [string, readonly number[]]): string =>
    `exten => ${pattern},1,NoOp()\n${trunks.map((trunk) => ` same => n,Gosub(dialout-trunk,\${EXTEN},1(${trunk},\${EXTEN}))\n`).join('')} same => n,${pattern in congestionTrunks ? `Goto(ext-trunk,${congestionTrunks[pattern]},1)` : 'Congestion(1)'}\n`
  return {
    'modules.conf': '[modules]\nautoload=yes\nnoload=app_voicemail.so\nnoload=chan_sip.so\n',

    'pjsip.conf': `#include pjsip_custom.conf
#include pjsip.transports.conf
#include pjsip.endpoint.conf
[global]
type=global
user_agent=FPBX-16.0.33(16.28.0)
#include pjsip_custom_post.conf
`,
    'pjsip.transports.conf': `[0.0.0.0-udp]\ntype=transport\nprotocol=udp\nbind=0.0.0.0:${port}\n`,
    // By default a phone's contact points back at this Asterisk, which answers through [handset].
    // [carrier] is a trunk. Endpoints such as [100-default] and [100-device] accept message counts
    // for mailbox 100, standing in for FreePBX's voicemail, which publishes under both names.
    'pjsip.endpoint.conf': `${forEachExtension(
      (extension) => `[${extension}]
type=endpoint
aors=${extension}
context=from-internal
mailboxes=${extension}@device
send_pai=yes
disallow=all
allow=ulaw
[${extension}]
type=aor
contact=${contact(extension)}
[${extension}-default]
type=endpoint
incoming_mwi_mailbox=${extension}@default
[${extension}-device]
type=endpoint
incoming_mwi_mailbox=${extension}@device
`,
    )}[handset]
type=endpoint
context=handset
disallow=all
allow=ulaw
[handset-identify]
type=identify
endpoint=handset
match=127.0.0.1:${port}
[carrier]
type=endpoint
aors=carrier
context=from-trunk
disallow=all
allow=ulaw
[carrier]
type=aor
contact=${contact(49)}
${Object.values(devices)
  .flat()
  .map((device) => endpoint(device, contact(device)))
  .join(
    '',
  )}${trunk('sister', sister)}${branch === undefined ? '' : trunk('branch', branch)}#include pjsip.endpoint_custom.conf
`,

    'iax.conf': `[general]\nallow=ulaw\n[sister]\ntype=friend\nusername=sister\nsecret=sister\nhost=${sister}\ncontext=from-internal\n`,

    'extensions.conf': `#include extensions_override_freepbx.conf
#include extensions_additional.conf
#include extensions_custom.conf

[from-internal]
include => from-internal-xfer
include => bad-number

[from-internal-xfer]
include => from-internal-custom
include => from-internal-additional

[handset]
exten => _X.,1,Answer()
 same => n,Wait(60)
`,
    // As in FreePBX, each generated context first includes a `-custom` context for the
    // administrator. Conferences are included before the extensions, and parking slots after them.
    'extensions_additional.conf': `[globals]
OUT_1=PJSIP
OUT_1_SUFFIX=@carrier
${branch === undefined ? '' : 'OUT_2=PJSIP\nOUT_2_SUFFIX=@branch\n'}OUT_3=PJSIP
OUT_3_SUFFIX=@sister
OUT_4=IAX2/sister

[from-internal-additional]
include => from-internal-additional-custom
include => app-pickup
include => app-dialvm
include => ext-group
include => ext-queues
include => ext-meetme
include => ext-local
include => outbound-allroutes
include => park-hints
include => app-daynight-toggle
include => app-daynight

[app-pickup]
include => app-pickup-custom
exten => _**.,1,${identifyUser}
 same => n,Set(PICKUP_EXTEN=\${AMPUSER})
 same => n,Pickup(\${EXTEN:2}&\${EXTEN:2}@PICKUPMARK)
 same => n,Hangup()
${ringGroupMembers.map((member) => memberPickup(group, member)).join('')}${ringGroupMembers.length > 0 ? groupPickup(group, ringGroupMembers) : ''}
[ext-group]
include => ext-group-custom
${ringGroupMembers.length > 0 ? `exten => ${group},1,Dial(${ringGroupMembers.map(dialString).join('&')},20)\n` : ''}
[app-dialvm]
include => app-dialvm-custom
${forEachExtension((extension) => `exten => *98${extension},1,Answer()\n same => n,Wait(5)\n`)}
exten => _*98X.,hint,MWI:\${EXTEN:3}@\${DB(AMPUSER/\${EXTEN:3}/voicemail)}

[ext-queues]
include => ext-queues-custom
exten => 400,1,Queue(400)
exten => _*45XXX*400,hint,Custom:QUEUE\${EXTEN:3}
exten => *46,1,Set(member=Local/\${CALLERID(num)}@from-queue/n)
 same => n,Set(QUEUE_MEMBER(400,paused,\${member})=$[!\${QUEUE_MEMBER(400,paused,\${member})}])
 same => n,Hangup()

; As with the macro of FreePBX, the channel of the trunk has the dialled number as its extension.
[dialout-trunk]
exten => _X.,1,GotoIf($["\${OUTDISABLE_\${ARG1}}" = "on"]?next)
 same => n,Dial(\${OUT_\${ARG1}}/\${OUTPREFIX_\${ARG1}}\${ARG2}\${OUT_\${ARG1}_SUFFIX},300)
 same => n(next),Return()

[ext-trunk]
exten => _X,1,GotoIf($["\${OUTMAXCHANS_\${EXTEN}}" = ""]?dial)
 same => n,GotoIf($[\${GROUP_COUNT(OUT_\${EXTEN})} >= \${OUTMAXCHANS_\${EXTEN}}]?end)
 same => n(dial),Dial(\${OUT_\${EXTEN}}/\${OUTPREFIX_\${EXTEN}}\${FROM_DID}\${OUT_\${EXTEN}_SUFFIX},300)
 same => n(end),Hangup()

[ext-meetme]
include => ext-meetme-custom
exten => 800,1,ConfBridge(800)
exten => 800,hint,confbridge:800

[ext-local]
include => ext-local-custom
${forEachExtension(
  (extension) => `exten => ${extension},1,Set(__PICKUPMARK=${extension})
 same => n,Dial(${dialString(extension)},20)
exten => ${extension},hint,${dialString(extension)}&Custom:DND${extension},CustomPresence:${extension}
`,
)}
[outbound-allroutes]
include => outbound-allroutes-custom
exten => ${route},1,Set(GLOBAL(CARRIED)=\${EXTEN})
 same => n,Answer()
 same => n,Wait(5)
${Object.entries(routes).map(outboundRoute).join('')}
[park-hints]
include => park-hints-custom
exten => 701,1,ParkedCall(,701)
exten => 701,hint,park:701@parkedcalls

[app-daynight]
include => app-daynight-custom
exten => 10,1,GotoIf($["\${DB(DAYNIGHT/C\${EXTEN})}" = "NIGHT"]?night:day)
 same => n(day),Set(GLOBAL(ROUTED)=day)
 same => n,Hangup()
 same => n(night),Set(GLOBAL(ROUTED)=night)
 same => n,Hangup()

[app-daynight-toggle]
include => app-daynight-toggle-custom
exten => *2810,1,GotoIf($["\${DB(DAYNIGHT/C10)}" = "NIGHT"]?day:night)
 same => n(day),Set(DB(DAYNIGHT/C10)=DAY)
 same => n,Set(DEVICE_STATE(Custom:DAYNIGHT10)=NOT_INUSE)
 same => n,Hangup()
 same => n(night),Set(DB(DAYNIGHT/C10)=NIGHT)
 same => n,Set(DEVICE_STATE(Custom:DAYNIGHT10)=INUSE)
 same => n,Hangup()
exten => *2810,hint,Custom:DAYNIGHT10

[from-queue]
include => from-queue-custom
exten => _X.,1,Goto(from-internal,\${EXTEN},1)

${hasBadNumberContext ? '[bad-number]\ninclude => bad-number-custom\nexten => _X.,1,Congestion(1)\n' : ''}`,

    'queues.conf': `[general]
#include queues_custom.conf
[400]
strategy=ringall
ringinuse=no
timeout=15
retry=1
${forEachExtension((extension) => `member=Local/${extension}@from-queue/n,0,"Agent ${extension}",hint:${extension}@ext-local\n`)}
#include queues_post_custom.conf
`,

    'res_parking.conf':
      '[default]\nparkext=700\nparkpos=701-703\ncontext=parkedcalls\nparkinghints=no\n',
  }
}
