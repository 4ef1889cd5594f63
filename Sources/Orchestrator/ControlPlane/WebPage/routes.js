// Every view has an address: `#/workloads/shop`, `#/object/apps/Deployment/shop/web/history`.

import { queryText } from './api.js';
import { groupOf } from './kinds.js';
import { drawNow } from './live.js';

function decode(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

/** `{ parts, query }` of the present address. */
export function route() {
  const [path, ...rest] = location.hash.replace(/^#\/?/, '').split('?');
  return { parts: path.split('/').map(decode), query: Object.fromEntries(new URLSearchParams(rest.join('?'))) };
}

export function address(parts, query) {
  return `#/${parts.filter(Boolean).map(encodeURIComponent).join('/')}${queryText(query)}`;
}

/** Of an object, or of a reference to one. */
export function objectAddress(object, tab, query) {
  const { namespace, name } = object.metadata ?? object;
  return address(['object', groupOf(object.apiVersion) || 'core', object.kind, namespace || '-', name, tab], query);
}

export const nodeReference = (name) => ({ apiVersion: 'v1', kind: 'Node', name });

/** Changes filters in the address, without a new entry in the browser's history. */
export function setQuery(changes) {
  const { parts, query } = route();
  history.replaceState(null, '', address(parts, { ...query, ...changes }));
  drawNow();
}
