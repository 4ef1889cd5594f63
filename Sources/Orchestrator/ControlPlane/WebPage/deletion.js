// The dialog that deletes an object. It says what goes with the object, and what can be brought back.

import { call } from './api.js';
import { ask } from './dialog.js';
import { h } from './dom.js';
import { short } from './format.js';
import { Claim, controllerOf, groupOf, knownKind, Namespace, objectPath, Volume } from './kinds.js';
import { keep, once } from './live.js';
import { note } from './widgets.js';

const OUTLOOK = '/data/outlook';
/** How long the button waits for the outlook, in milliseconds. */
const WAIT = 3000;

const outlookQuery = ({ plural, group }, { metadata: { namespace, name } }) =>
  ({ resource: group ? `${plural}.${group}` : plural, namespace, name });

/** Asks before the button appears, so that the dialog opens with its text. False until then. */
export function earlyOutlook(kind, object) {
  const [source] = once(object.metadata.uid, OUTLOOK, outlookQuery(kind, object));
  const began = keep(['outlook', object.metadata.uid], () => performance.now());
  return Boolean(source.value || source.error || performance.now() - began > WAIT) && source;
}

function consequence(object) {
  const [kind, owner] = [knownKind(object), controllerOf(object)];
  if (kind === Namespace) return 'Everything in it is deleted too.';
  if (groupOf(object.apiVersion) === 'apiextensions.k8s.io') return `Every ${object.spec.names.kind} is deleted too.`;
  if (owner) return `The ${owner.kind} ${owner.name} may make a new one.`;
  if (kind === Claim) return 'It goes once no pod uses it.';
  if (kind === Volume && object.status?.phase === 'Bound') return 'It goes once its claim is deleted.';
  return 'The objects that it owns are deleted too.';
}

function question(object, { value, error }) {
  const unknown = `Whether this can be undone is unknown: ${short(error?.message ?? 'the server has yet to answer.')}`;
  const { text = unknown, notes = [], hint, command } = value ?? {};
  return [
    h('p', null, `${consequence(object)} ${text}`), notes.map((each) => note(each.tone, each.text)),
    command && h('div', null, h('p.why', null, hint), h('code.command', null, command)),
  ];
}

/** `early` is the source of `earlyOutlook`. Its answer may be old, so the dialog asks again. */
export async function remove(kind, object, early) {
  const { name, uid } = object.metadata;
  let outlook = early;
  const { draw, signal } = ask({
    title: `Delete the ${kind.kind} ${name}?`,
    verb: 'Delete',
    isDangerous: true,
    content: () => question(object, outlook),
    act: async () => {
      // By its uid: not another object that has taken the name meanwhile.
      const body = { apiVersion: 'v1', kind: 'DeleteOptions', propagationPolicy: 'Background', preconditions: { uid } };
      await call(objectPath(kind, object.metadata), { method: 'DELETE', body });
      return `${name} is being deleted.`;
    },
  });
  outlook = await call(OUTLOOK, { query: outlookQuery(kind, object), signal })
    .then((value) => ({ value }), (error) => ({ error }));
  draw();
}
