// An object's YAML, to read and to edit. Nothing is written before a dry run has shown what would change.

import { callExactly } from '../api.js';
import { toast } from '../dialog.js';
import { diffView } from '../diff.js';
import { h } from '../dom.js';
import { short } from '../format.js';
import { objectPath } from '../kinds.js';
import { drawNow, keep } from '../live.js';
import { may } from '../rights.js';
import { session } from '../session.js';
import { button, note } from '../widgets.js';
import { objectYAML } from '../yaml.js';

/** Longer texts are shown without colours. */
const COLOURED_LINES = 3000;

/** Edits by user and uid. They outlive their view and their session, so that neither costs anybody their work. */
const drafts = new Map();

addEventListener('beforeunload', (event) => {
  if ([...drafts.values()].some(({ text, original }) => text !== original)) event.preventDefault();
});

function coloured(text) {
  const lines = text.split('\n');
  return lines.length > COLOURED_LINES ? text : lines.map((line) => {
    const [, indent, key, rest] = /^([ -]*)([\w./-]{1,320}):( .*|)$/.exec(line) ?? [];
    return key ? [indent, h('b', null, key), `:${rest}\n`] : `${line}\n`;
  });
}

/** An update leaves a status that has a subresource as it is, so that is not offered. */
const editable = (kind, { status, ...rest }) => (kind.hasStatus || status === undefined ? rest : { ...rest, status });
const comparable = (kind, object) => objectYAML(editable(kind, object), 'resourceVersion', 'generation');

async function write(kind, draft, dryRun) {
  const path = objectPath(kind, draft.base.metadata);
  // A controller that has written the status meanwhile is no conflict.
  const now = await callExactly(path);
  const meanwhile = diffView(comparable(kind, draft.base), comparable(kind, now));
  if (meanwhile) {
    draft.conflict = meanwhile;
    throw new Error('Somebody has changed the object since you began. Copy your change, cancel, and edit it again.');
  }
  const body = draft.text.replace(`resourceVersion: "${draft.base.metadata.resourceVersion}"`,
    `resourceVersion: "${now.metadata.resourceVersion}"`);
  const query = { dryRun, fieldValidation: 'Strict' };
  return callExactly(path, { method: 'PUT', type: 'application/yaml', body, query });
}

function editor(kind, draft, close) {
  const step = (run) => async () => {
    Object.assign(draft, { failure: null, conflict: null });
    await run().catch((error) => Object.assign(draft, { failure: error.message, review: null }));
    drawNow();
    document.querySelector('.review, .editor')?.focus();
  };
  const review = step(async () => {
    const text = draft.text;
    const result = await write(kind, draft, 'All');
    if (text === draft.text) draft.review = { diff: diffView(comparable(kind, draft.base), comparable(kind, result)) };
  });
  const apply = step(async () => {
    await write(kind, draft);
    toast(`${draft.base.metadata.name} was updated.`);
    close();
  });
  if (draft.review) {
    const { diff } = draft.review;
    return [
      h('div.toolbar', null,
        h('p.review', { tabindex: -1 }, diff ? 'The dry run passed. This would change:' : 'This would change nothing.'),
        button('Back to editing', step(async () => { draft.review = null; })),
        diff && button('Apply', apply, { class: 'primary' })),
      diff,
    ];
  }
  return [
    h('div.toolbar', null, h('p', null, 'Nothing is written until you have seen the difference.'),
      button('Cancel', close), button('Review changes', review, { class: 'primary' })),
    draft.failure && note('bad', short(draft.failure, 2000)), draft.conflict,
    h('textarea.code.editor', {
      'aria-label': 'YAML', spellcheck: 'false', autocapitalize: 'off', wrap: 'off', value: draft.text,
      oninput: ({ target }) => { draft.text = target.value; },
    }),
  ];
}

export function yamlTab({ kind, object }) {
  const { uid, resourceVersion, namespace, name } = object.metadata;
  const key = `${session.user.username} ${uid}`;
  const close = () => {
    drafts.delete(key);
    drawNow();
  };
  const edit = async () => {
    try {
      const base = await callExactly(objectPath(kind, object.metadata));
      const text = objectYAML(editable(kind, base));
      drafts.set(key, { base, text, original: text });
      drawNow();
      document.querySelector('.editor')?.setSelectionRange(0, 0);
      document.querySelector('.editor')?.focus();
    } catch (error) {
      toast(error.message, 'bad');
    }
  };
  return h('section.card', null, drafts.has(key) ? editor(kind, drafts.get(key), close) : [
    h('div.toolbar', null, h('p', null, 'The current object, without managedFields.'),
      kind.verbs.includes('update') && may('update', kind, { namespace, name }) && button('Edit', edit)),
    h('pre.code.yaml', null, keep(['yaml', uid, resourceVersion], () => coloured(objectYAML(object)))),
  ]);
}
