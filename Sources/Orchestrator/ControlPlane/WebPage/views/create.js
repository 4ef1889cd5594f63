// Creates objects from YAML, as `kubectl create -f` does. Nothing is written until all objects pass a dry run.

import { call, callExactly, sleep } from '../api.js';
import { h } from '../dom.js';
import { count, short } from '../format.js';
import { collectionPath, findKind, groupOf } from '../kinds.js';
import { drawNow, redraw } from '../live.js';
import { homeNamespace, namespacePicker } from '../namespaces.js';
import { setQuery } from '../routes.js';
import { session } from '../session.js';
import { badge, button, heading, link, note, table } from '../widgets.js';

const OBJECTS = 200;
/** Maximum number of 250 ms waits for a new CustomResourceDefinition to be served before creating its resource. */
const WAITS = 40;
const EXAMPLE = 'apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: example\ndata:\n  greeting: hello';

/** Drafts, keyed by user. Like an unsaved edit, a draft is kept when the user leaves the view. */
const drafts = new Map();

addEventListener('beforeunload', (event) => {
  if ([...drafts.values()].some(({ text }) => text)) event.preventDefault();
});

const exactJSON = (object) =>
  JSON.stringify(object, (_, value) => (typeof value === 'bigint' ? JSON.rawJSON(String(value)) : value));

/** `{ line, object }` of each document, and of each item of a List. */
async function parse(body) {
  const { items } = await callExactly('/documents', { method: 'POST', type: 'application/yaml', body });
  const all = items.flatMap(({ line, object }) =>
    (object.kind === 'List' && Array.isArray(object.items) ? object.items : [object])
      .map((each) => ({ line, object: each })));
  const bad = all.find(({ object }) => typeof object?.apiVersion !== 'string' || typeof object.kind !== 'string');
  if (bad) throw new Error(`line ${bad.line}: an object needs an apiVersion and a kind`);
  if (!all.length || all.length > OBJECTS) throw new Error(`Give 1 to ${OBJECTS} objects, not ${all.length}.`);
  return all;
}

/** Resolves to the created object; to null for a dry run that needs one of the `earlier` objects to exist. */
async function post(object, earlier, fallback, dryRun) {
  const isDefinedHere = earlier.some(({ kind, spec }) => kind === 'CustomResourceDefinition'
    && spec?.group === groupOf(object.apiVersion) && spec.names?.kind === object.kind);
  let kind = await findKind(object);
  if (!kind && isDefinedHere && dryRun) return null;
  for (let wait = 0; !kind && isDefinedHere && wait < WAITS; wait++) {
    await sleep(250);
    kind = await findKind(object);
  }
  if (!kind) throw new Error(`The server has no kind ${object.kind} in ${object.apiVersion}.`);
  const namespace = object.metadata?.namespace || fallback;
  try {
    return await call(collectionPath(kind, namespace),
      { method: 'POST', body: exactJSON(object), query: { dryRun, fieldValidation: 'Strict' }, creates: true });
  } catch (error) {
    // Detect an error about a missing object that an earlier document creates, such as `namespaces "shop" not found` or
    // `no PriorityClass with name high was found`.
    const words = error.message.toLowerCase().split(/[^\w.-]+/);
    const isMissed = ({ kind: name, metadata }) =>
      words.includes(metadata?.name) && words.some((word) => word.startsWith(name.toLowerCase()));
    if (dryRun && [403, 404].includes(error.status) && words.includes('found') && earlier.some(isMissed)) return null;
    throw error;
  }
}

/** Posts the draft's objects, skipping any that an earlier attempt created. Resolves to true if none was refused. */
async function pass(draft, namespace, dryRun) {
  const earlier = [];
  for (const row of draft.rows) {
    const key = `${namespace} ${exactJSON(row.object)}`;
    if (dryRun) row.created = draft.created.get(key);
    try {
      const result = row.created ?? await post(row.object, earlier, namespace, dryRun);
      if (!dryRun) {
        row.created = result;
        draft.created.set(key, result);
      }
      row.state = row.created ? { tone: 'good', word: 'Created' } : result ? { tone: 'info', word: 'Valid' }
        : { tone: 'off', word: 'Not checked', why: 'It needs an object above, which does not exist yet.' };
    } catch (error) {
      row.state = { tone: 'bad', word: 'Failed', why: error.message };
      if (!dryRun) return false;
    }
    earlier.push(row.object);
    redraw();
  }
  return draft.rows.every(({ state }) => state.tone !== 'bad');
}

async function submit(draft, namespace, isDryRun) {
  if (draft.isBusy) return;
  Object.assign(draft, { isBusy: true, rows: [], outcome: null });
  drawNow();
  try {
    draft.rows = await parse(draft.text);
    if (!await pass(draft, namespace, 'All')) throw new Error('The dry run failed, so nothing was created.');
    if (!isDryRun && !await pass(draft, namespace)) {
      throw new Error('Stopped at an object that failed. The next attempt skips those that were created.');
    }
    draft.outcome = note('good', isDryRun ? 'The dry run passed.' : `Created ${count(draft.rows.length, 'object')}.`);
    if (!isDryRun) Object.assign(draft, { text: '', created: new Map() });
  } catch (error) {
    draft.outcome = note('bad', short(error.message, 2000));
  }
  draft.isBusy = false;
  drawNow();
}

function result({ line, object, created, state = { tone: 'busy', word: 'Waiting' } }) {
  const name = created ? [link(created), ' ', h('small', null, created.metadata.namespace)]
    : short(object.metadata?.name ?? object.metadata?.generateName);
  return { cells: [[h('span.kind', null, short(object.kind)), ' ', name], line,
    [badge(state), ' ', short(state.why, 2000)]] };
}

export function createView(_, query) {
  const user = session.user.username;
  if (!drafts.has(user)) drafts.set(user, { text: '', rows: [], created: new Map(), isBusy: false });
  const draft = drafts.get(user);
  const namespace = query.namespace || homeNamespace();
  return [
    heading('Create from YAML', 'Objects that name no namespace go into the chosen one.',
      namespacePicker(namespace, (name) => setQuery({ namespace: name }))),
    draft.outcome,
    draft.rows.length > 0
      && h('section.card.results', null, table(['Object', 'Line', 'Result'], draft.rows.map(result))),
    h('section.card', null,
      h('div.toolbar', null, h('p', null, 'YAML or JSON. Separate objects by a line of three dashes.'),
        button('Dry run', () => submit(draft, namespace, true), { 'aria-disabled': draft.isBusy }),
        button('Create', () => submit(draft, namespace, false), { class: 'primary', 'aria-disabled': draft.isBusy })),
      h('textarea.code.editor', {
        'aria-label': 'YAML', spellcheck: 'false', autocapitalize: 'off', wrap: 'off', placeholder: EXAMPLE,
        value: draft.text, readonly: draft.isBusy, oninput: ({ target }) => { draft.text = target.value; },
      })),
  ];
}
