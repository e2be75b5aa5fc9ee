/**
 * The files that the Debian package writes outside its archive. Root writes them, and
 * /etc/lampfield can belong to the user of the service.
 */
import { LampfieldError } from '../../model/error.ts'
import { systemConfFile } from '../../daemon/configuration/configuration.ts'
import { Draft } from '../../setup/files/draft.ts'
import { systemdLosesNotifications } from '../../daemon/systemd.ts'

const sampleFile = '/usr/share/lampfield/lampfield.conf'
const dropInFile = '/etc/systemd/system/lampfield.service.d/old-systemd.conf'

export function writePackageFiles(isFirstInstallation: boolean): void {
  const draft = new Draft()
  // People and "lampfield asterisk setup" change the configuration, so no upgrade touches it.
  if (isFirstInstallation && draft.read(systemConfFile) === undefined) {
    draft.write(systemConfFile, draft.read(sampleFile), `copy ${sampleFile}`)
  }
  if (systemdLosesNotifications()) {
    draft.write(
      dropInFile,
      '[Service]\nType=simple\nWatchdogSec=0\n',
      'set Type=simple and WatchdogSec=0',
    )
  } else draft.write(dropInFile, undefined, 'delete it')
  const { blockers } = draft
  if (blockers.length > 0) throw new LampfieldError('file-invalid', blockers.join('\n'))
  draft.apply()
  draft.commit()
}
