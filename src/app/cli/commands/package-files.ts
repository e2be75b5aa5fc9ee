/**
 * Writes the files that the Debian package generates at installation time, such as lampfield.conf.
 * This code runs as root, but /etc/lampfield may belong to the service user, who could plant a
 * symlink there. All writes therefore go through the `Draft` class, which guards against symlink
 * attacks.
 */
import { LampfieldError } from '../../../engine/model/error.ts'
import { systemConfFile } from '../../daemon/configuration/configuration.ts'
import { Draft } from '../../setup/files/draft.ts'
import { systemdLosesNotifications } from '../../daemon/systemd.ts'

const sampleFile = '/usr/share/lampfield/lampfield.conf'
const dropInFile = '/etc/systemd/system/lampfield.service.d/old-systemd.conf'

export function writePackageFiles(isFirstInstallation: boolean): void {
  const draft = new Draft()
  // Only create the configuration on first installation. An upgrade must not touch the file,
  // because administrators and "lampfield asterisk setup" edit it.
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
