// The namespace that views start in, and the control that changes it.

import { h } from './dom.js';
import { Namespace, watchKind } from './kinds.js';
import { may } from './rights.js';
import { session } from './session.js';
import { choice } from './widgets.js';

const LISTED = 300;

const storageKey = () => `martlet.namespace.${session.user.username}`;

/** The last one that was looked at; at first a service account's own. */
export function homeNamespace() {
  const account = /^system:serviceaccount:([^:]+):/.exec(session.user.username);
  return sessionStorage.getItem(storageKey()) ?? account?.[1] ?? 'default';
}

/** All namespaces, which is '', for who may list a kind in all; else their own. Undefined until that is known. */
export function widestScope(kind) {
  const isAllowed = may('list', kind);
  return isAllowed === undefined ? undefined : isAllowed ? '' : homeNamespace();
}

export const rememberNamespace = (name) => sessionStorage.setItem(storageKey(), name);

/** A menu where all namespaces can be listed, else a field to type in. The empty name is all of them. */
export function namespacePicker(current, change, { offersAll = false } = {}) {
  const list = may('list', Namespace) && watchKind(Namespace, '', { limit: LISTED }).value;
  if (!list || list.hasMore) {
    const onchange = ({ target }) => change(target.value.trim());
    return h('label.field', null, h('span', null, 'Namespace'),
      h('input', { value: current, placeholder: offersAll && 'All', spellcheck: 'false', onchange }));
  }
  const names = new Set([...(offersAll ? [''] : []), ...list.items.map(({ metadata }) => metadata.name), current]);
  return choice('Namespace', [...names].map((name) => [name, name || 'All']), current, change);
}
