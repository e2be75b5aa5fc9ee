/**
 * Keeps the keyboard focus in place when the focused control disappears. A browser would drop the
 * focus, and a user of the keyboard or of a screen reader would have to find her way back.
 */

/**
 * Lists an element and its substitutes, nearest first: the list item before it, and whatever
 * contains it. Neighbouring buttons are left out, so that a second Enter does not press one.
 */
export function listSurroundings(element: Element | null): HTMLElement[] {
  const surroundings: HTMLElement[] = []
  for (let each = element; each instanceof HTMLElement; each = each.parentElement) {
    surroundings.push(each)
    const previous = each.previousElementSibling
    if (previous instanceof HTMLLIElement) surroundings.push(previous)
  }
  return surroundings
}

/** If nothing has the focus, gives it to the first of the elements that is still on the page. */
export function restoreFocus(surroundings: readonly HTMLElement[]): void {
  const target = surroundings.find(({ isConnected }) => isConnected)
  if (document.activeElement !== document.body || target === undefined) return

  if (target.tabIndex < 0) target.tabIndex = -1
  target.focus({ preventScroll: true })
}

/** Restores the focus from now on, whenever the focused element is removed or moved. */
export function keepFocus(): void {
  let surroundings: readonly HTMLElement[] = []
  document.addEventListener('focusin', ({ target }) => {
    surroundings = listSurroundings(target as Element)
  })

  new MutationObserver((mutations) => {
    const [focused] = surroundings
    if (focused === undefined || document.activeElement !== document.body) return
    // A dialog that closes returns the focus to its opener.
    if (focused.closest('dialog')?.isConnected === false) return

    const removedNodes = mutations.flatMap((mutation) => [...mutation.removedNodes])
    if (removedNodes.some((node) => node.contains(focused))) restoreFocus(surroundings)
  }).observe(document.body, { childList: true, subtree: true })
}
