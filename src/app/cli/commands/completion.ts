/** Tab completion of commands, flags, devices and mailboxes, for shells and the console. */
import type { ApiClient } from '../../api/client/client.ts'
import { deviceStates } from '../../../pbx/states/device-state.ts'
import { commonFlags } from '../command.ts'

/**
 * The parts of a command that tab completion needs: the usage, such as `devstate change <device>
 * <state>`, and the flags, such as `--since <duration>`.
 */
export interface CompletableCommand {
  readonly usage: string
  readonly options?: Readonly<Record<string, string>>
}

/** Returns the sorted completions for the last word of a command line. */
export async function complete(
  commands: readonly CompletableCommand[],
  words: readonly string[],
  client: ApiClient,
): Promise<string[]> {
  const partialWord = words.at(-1) ?? ''
  const candidates: string[] = []
  for (const { usage, options = {} } of commands) {
    const flags = Object.keys({ ...commonFlags, ...options })
    const isFlagValue = (index: number): boolean =>
      flags.some((flag) => flag.startsWith(`${words[index - 1]} <`))
    const precedingWords = words
      .slice(0, -1)
      .filter((word, index) => !word.startsWith('-') && !isFlagValue(index))
    const usageWords = usage.split(' ')
    const isMatch = precedingWords.every(
      (word, index) =>
        usageWords[index] === word.toLowerCase() || /^[<[]/.test(usageWords[index] ?? ''),
    )
    if (!isMatch || isFlagValue(words.length - 1)) continue
    candidates.push(
      ...(partialWord.startsWith('-')
        ? flags.map((flag) => flag.split(' ')[0] ?? '')
        : await listCandidates(usageWords[precedingWords.length], client)),
    )
  }
  return [...new Set(candidates)]
    .filter((word) => word.toLowerCase().startsWith(partialWord.toLowerCase()))
    .sort()
}

async function listCandidates(
  usageWord: string | undefined,
  client: ApiClient,
): Promise<readonly string[]> {
  if (usageWord === '<state>') return deviceStates
  if (usageWord === '<mailbox>') return client.listKnownKeys('mwi')
  if (usageWord === '<device>' || usageWord === '[pattern]') {
    return client.listKnownKeys('device_state')
  }
  return usageWord === undefined || /^[<[]/.test(usageWord) ? [] : [usageWord]
}

/**
 * Whether a completion can be inserted into a shell command line without quoting. Device and
 * mailbox names come from other servers, so a name that the shell would execute or split must not
 * be offered.
 */
export const isShellSafe = (word: string): boolean => /^[\w.,:/@%+=^-]+$/.test(word)

/**
 * The tab completion script for each supported shell. Each script calls `lampfield complete` to get
 * the candidates. The scripts are handwritten because the available generator libraries cannot
 * complete words with colons in Bash, such as the device name `Custom:door`.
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
