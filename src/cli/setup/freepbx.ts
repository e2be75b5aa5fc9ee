import type { AsteriskSettings } from '../../asterisk/settings.ts'

/** Whether FreePBX configures this Asterisk. `text` is that of extensions.conf, which then includes the dialplan that FreePBX generates. */
export const isFreepbx = (text: string): boolean => /^#include +"?extensions_additional\.conf/m.test(text)

/** What "lampfield asterisk setup" does on a server with FreePBX. */
export const freepbx = {
  /**
   * Settings for the section [asterisk] of lampfield.conf. Each server has a switch DAYNIGHT0, a time condition TC1 and a parking slot 71 of its
   * own, and can have a trunk or a conference with the same name as another one.
   */
  settings: { devices_local: '^(Custom:(DAYNIGHT|TC|TCSTICKY)[0-9]|(park|confbridge|meetme|queue):|[^:]+/[^0-9])' },

  /**
   * FreePBX has hints for the extensions of its own server only. It searches the context bad-number last, so whatever has this number on the
   * server keeps its hint and its route. `name` is that of the sections in pjsip.conf.
   */
  dialplan: ({ name }: AsteriskSettings): string => `; Written by "lampfield asterisk setup". "lampfield asterisk setup --undo" removes it.

; Lamps for the extensions of other servers. In queues their agents have the state interface hint:200@${name}.
; PJSIP/${name} is never available, and shows when nothing is known of an extension.
[${name}]
exten => _X.,hint,PJSIP/\${EXTEN}&SIP/\${EXTEN}&Custom:DND\${EXTEN}&PJSIP/${name}

[bad-number-custom]
include => ${name}

; FreePBX routes calls by this database. The node sends the mode of a day/night switch that all servers share.
[${name}-switch]
exten => _[0-9],1,Set(DB(DAYNIGHT/C\${EXTEN})=\${MESSAGE(body)})
`,

  udpRemedy:
    'in FreePBX, open Settings > Asterisk SIP Settings > SIP Settings [chan_pjsip], switch udp on, apply the configuration, and restart Asterisk',

  firewallRemedy:
    'the firewall of FreePBX lets trusted servers in. Add this server there, or that one here: Connectivity > Firewall > Networks, Trusted',
}
