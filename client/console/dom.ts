/** Small DOM helpers. Strings are always inserted as text, never as markup. */

export type Child = Node | string | undefined | false;

export interface Attributes {
  readonly class?: string;
  readonly on?: Readonly<Record<string, (event: Event) => void>>;
  readonly [name: string]:
    | string
    | number
    | boolean
    | undefined
    | Readonly<Record<string, (event: Event) => void>>;
}

/** Creates an element. `true` sets an empty attribute; `false` and undefined omit it. */
export function make<Tag extends keyof HTMLElementTagNameMap>(
  tag: Tag,
  attributes: Attributes = {},
  ...children: Child[]
): HTMLElementTagNameMap[Tag] {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (value === undefined || value === false) continue;
    if (typeof value === 'object')
      for (const [kind, listener] of Object.entries(value))
        element.addEventListener(kind, listener);
    else element.setAttribute(name, value === true ? '' : String(value));
  }
  element.append(...children.filter((child) => child !== undefined && child !== false));
  return element;
}

/** Sets the text only if it differs, which avoids needless layout. */
export function setText(element: Element, text: string): void {
  if (element.textContent !== text) element.textContent = text;
}

/** Sets an attribute only if it differs. Undefined removes it. */
export function setAttribute(element: Element, name: string, value: string | undefined): void {
  if (value === undefined) element.removeAttribute(name);
  else if (element.getAttribute(name) !== value) element.setAttribute(name, value);
}

export function setChildren(element: Element, ...children: Child[]): void {
  element.replaceChildren(...children.filter((child) => child !== undefined && child !== false));
}

/** Makes the children of `parent` match `keys`, reusing the elements cached in `elements`. */
export function reconcileChildren<Key>(
  parent: Element,
  elements: Map<Key, HTMLElement>,
  keys: readonly Key[],
  create: (key: Key) => HTMLElement,
): void {
  const wanted = new Set(keys);
  for (const [key, element] of elements) {
    if (wanted.has(key)) continue;
    element.remove();
    elements.delete(key);
  }
  let cursor = parent.firstElementChild;
  for (const key of keys) {
    let element = elements.get(key);
    if (element === undefined) {
      element = create(key);
      elements.set(key, element);
    }
    if (element === cursor) cursor = cursor.nextElementSibling;
    else parent.insertBefore(element, cursor);
  }
}
