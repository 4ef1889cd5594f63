// An object's earlier versions, from the store's own revisions: the version before revision N is what a list at
// exactly N - 1 finds. That goes back until the object was made, or the store has compacted its history.

import { call } from '../api.js';
import { diffView } from '../diff.js';
import { h } from '../dom.js';
import { clock, short } from '../format.js';
import { collectionPath, fieldIs } from '../kinds.js';
import { drawNow, keep, repeat } from '../live.js';
import { button, loaded, note } from '../widgets.js';
import { objectYAML } from '../yaml.js';

const STEP = 15;

/** Who made a change, as far as the managed fields tell: the entry that is new, or has a new time. */
function authorOf(object, before) {
  const stamp = ({ manager, subresource, time }) => JSON.stringify([manager, subresource, time]);
  const known = new Set(before?.metadata.managedFields?.map(stamp));
  return object.metadata.managedFields?.find((entry) => !known.has(stamp(entry)));
}

/** `{ object, before, title, author, diff }`; `before` is missing at the beginning of what is known. */
async function changeOf(kind, object, signal) {
  const { name, namespace, uid, resourceVersion } = object.metadata;
  const query = {
    fieldSelector: fieldIs('metadata.name', name), resourceVersion: resourceVersion - 1, resourceVersionMatch: 'Exact',
  };
  let found;
  try {
    found = (await call(collectionPath(kind, namespace), { query, signal })).items[0];
  } catch (error) {
    if (error.status === 410) return { object, title: 'The oldest version that the store still has' };
    throw error;
  }
  if (found?.metadata.uid !== uid) return { object, title: 'Created', author: authorOf(object) };
  const before = { apiVersion: object.apiVersion, kind: object.kind, ...found };
  const text = (each) => objectYAML(each, 'resourceVersion', 'generation');
  const parts = Object.keys({ ...before, ...object }).filter((part) => part !== 'metadata'
    && JSON.stringify(before[part]) !== JSON.stringify(object[part]));
  return {
    object, before, author: authorOf(object, before), diff: diffView(text(before), text(object)),
    title: `Changed ${short(parts.join(', '), 80) || 'metadata'}`, isStatus: String(parts) === 'status',
  };
}

function entry({ object, title, author, diff, isStatus }) {
  const revision = object.metadata.resourceVersion;
  return h('li', { key: revision }, h('details', { open: Boolean(diff) && !isStatus },
    h('summary', null, h('strong', null, title), ' ',
      h('small', null, `revision ${revision}`, author && `, by ${short(author.manager, 60)}`,
        author?.time && ` at ${clock(author.time)}`)),
    diff ?? h('pre.code', null, short(objectYAML(object), 20000))));
}

export function historyTab({ kind, object }) {
  const state = keep(['history', object.metadata.uid], () => ({ wanted: STEP, known: new Map() }));
  state.newest = object;
  const source = repeat(['changes', object.metadata.uid], 500, async (signal) => {
    const changes = new Map();
    for (let each = state.newest; each && changes.size < state.wanted;) {
      const revision = each.metadata.resourceVersion;
      changes.set(revision, state.known.get(revision) ?? await changeOf(kind, each, signal));
      each = changes.get(revision).before;
    }
    state.known = changes;
    return [...changes.values()];
  });
  const more = () => {
    state.wanted += STEP;
    drawNow();
  };
  if (!object.metadata.resourceVersion) return note('info', 'Objects of this kind are not stored.');
  return h('section.card', null, loaded(source, (changes) => h('ul.history', null, changes.map(entry),
    changes.at(-1).before && h('li', null, button('Show earlier changes', more, { class: 'small' })))));
}
