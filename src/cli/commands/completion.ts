/** Completes commands, flags and names in a shell. */
import type { ControlClient } from '../../control/client/client.ts'
import { deviceStates } from '../../model/device-state.ts'
import { commonFlags } from '../command.ts'

/**
 * A command as completion sees it: `devstate change <device> <state>`, with flags such as
 * `--since <duration>`.
 */
export interface Completable {
  readonly usage: string
  readonly options?: Readonly<Record<string, string>>
}

/** The completions of the last word of a command line. */
export async function complete(
  commands: readonly Completable[],
  words: readonly string[],
  client: ControlClient,
): Promise<string[]> {
  const partial = words.at(-1) ?? ''
  const found: string[] = []
  for (const { usage, options = {} } of commands) {
    const flags = Object.keys({ ...commonFlags, ...options })
    const isValue = (at: number): boolean =>
      flags.some((flag) => flag.startsWith(`${words[at - 1]} <`))
    const before = words.slice(0, -1).filter((word, at) => !word.startsWith('-') && !isValue(at))
    const expected = usage.split(' ')
    const isMeant = before.every(
      (word, at) => expected[at] === word.toLowerCase() || /^[<[]/.test(expected[at] ?? ''),
    )
    if (!isMeant || isValue(words.length - 1)) continue
    found.push(
      ...(partial.startsWith('-')
        ? flags.map((flag) => flag.split(' ')[0] ?? '')
        : await valuesOf(expected[before.length], client)),
    )
  }
  return [...new Set(found)]
    .filter((word) => word.toLowerCase().startsWith(partial.toLowerCase()))
    .sort()
}

async function valuesOf(
  expected: string | undefined,
  client: ControlClient,
): Promise<readonly string[]> {
  if (expected === '<state>') return deviceStates
  if (expected === '<mailbox>') return (await client.mailboxes()).map(({ name }) => name)
  if (expected === '<device>' || expected === '[pattern]') {
    return (await client.deviceStates()).map(({ name }) => name)
  }
  return expected === undefined || /^[<[]/.test(expected) ? [] : [expected]
}

/**
 * Names come from other servers: what a shell would execute or divide is not put on a command line.
 */
export const isHarmless = (word: string): boolean => /^[\w.,:/@%+=^-]+$/.test(word)

/**
 * What a shell must read to complete the commands of `lampfield`; each script asks the program. The
 * packages that write such scripts cannot complete words with colons in Bash, and device names have
 * them.
 */
export const completionScripts: Readonly<Record<string, string>> = {
  bash: `# Load it with: source <(lampfield completion bash)
_lampfield() {
  local line="\${COMP_LINE:0:COMP_POINT}" word
  # Bash replaces only what follows the last colon.
  local typed="\${line##*[[:space:]]}" kept=
  [[ $typed == *:* && $COMP_WORDBREAKS == *:* ]] && kept="\${typed%"\${typed##*:}"}"
  COMPREPLY=()
  while IFS= read -r word; do COMPREPLY+=("\${word#"$kept"}"); done < <("$1" complete -- "$line" 2>/dev/null)
}
complete -o default -F _lampfield lampfield`,
  zsh: `#compdef lampfield
# Load it with: source <(lampfield completion zsh)
_lampfield() {
  local -a found=("\${(@f)$("\${words[1]}" complete -- "\${(j: :)words[1,CURRENT]}" 2>/dev/null)}")
  if [[ -n $found ]]; then compadd -- $found; else _files; fi
}
compdef _lampfield lampfield`,
  fish: `# Load it with: lampfield completion fish | source
function __lampfield
  set -l found (lampfield complete -- (commandline -cp) 2>/dev/null)
  if test (count $found) -gt 0
    printf '%s\\n' $found
  else
    __fish_complete_path (commandline -ct)
  end
end
complete -c lampfield -f -a '(__lampfield)'`,
}
