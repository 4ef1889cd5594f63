// What was deleted lately, and the volumes in the nodes' trashes, each with the command that brings it back.

import { call } from '../api.js';
import { toast } from '../dialog.js';
import { h } from '../dom.js';
import { bytes, clock, count, short } from '../format.js';
import { Claim, knownKind } from '../kinds.js';
import { drawNow, keep, once, pollGently } from '../live.js';
import { nodeReference, setQuery } from '../routes.js';
import { badge, button, card, empty, filter, heading, hidden, link, loaded, note, when } from '../widgets.js';

const STEP = 50;
const STATES = {
  terminating: { tone: 'busy', word: 'Being deleted' },
  exists: { tone: 'good', word: 'Exists again' },
};

/** A replay of the archive may take longer than one request. */
async function replay(path, { signal }) {
  let answer = await call(path, { signal });
  while (answer.archive && !answer.list) answer = await call(path, { query: { waiting: true }, signal });
  return answer;
}

const fullName = ({ namespace, name }) => (namespace ? `${namespace}/${name}` : name);
const moment = (time) => new Date(time).toLocaleString([], { hour12: false });

function commandLine(command, subject) {
  const copy = () => navigator.clipboard.writeText(command)
    .then(() => toast('The command is copied.'), (error) => toast(error.message, 'bad'));
  return h('div.paste', null, h('code.command', null, command),
    button(['Copy', hidden(` the command for ${subject}`)], copy, { class: 'small' }));
}

function objectRow(item) {
  return h('li', { key: `${item.apiVersion} ${item.kind} ${fullName(item)} ${item.lastRevision}` },
    h('p', null, h('span.kind', null, item.kind),
      item.state === 'gone' ? h('strong', null, short(item.name, 260)) : link(item), h('small', null, item.namespace),
      STATES[item.state] && badge(STATES[item.state]), item.time && when(item.time)),
    item.advice && h('p.why', null, short(item.advice, 1000)), commandLine(item.command, fullName(item)));
}

function volumeRow(volume, { value, error }) {
  const item = value?.list?.items?.find(({ volumes }) => volumes.includes(volume.name));
  const advice = !item
    ? (value || error) && 'The list below lacks its claim. Refresh it, or undelete the claim from a snapshot.'
    : knownKind(item) !== Claim ? `It comes back with the ${item.kind} ${item.name}.`
      : (item.state !== 'gone' || item.needs.length > 0) && item.advice;
  return h('li', { key: `${volume.node} ${volume.name} ${volume.deleted}` },
    h('p', null, h('strong', null, short(volume.claim || 'Unknown claim', 320)),
      volume.bytes === undefined ? h('small', null, 'Size unknown') : bytes(volume.bytes),
      badge({ tone: 'info', word: `Kept until ${moment(volume.expires)}` }), when(volume.deleted)),
    h('p.why', null, `${short(volume.name)} on `, link(nodeReference(volume.node)), '. ', advice),
    item && commandLine(item.command, volume.claim || volume.name));
}

/** The first rows of a list, and a button for more. */
function feed(name, items, row) {
  const shown = keep(['shown', name], () => ({ count: STEP }));
  const grow = () => {
    shown.count += STEP;
    drawNow();
  };
  return h('ul.feed.deleted', null, items.slice(0, shown.count).map(row),
    items.length > shown.count && h('li', { key: 'more' }, button(`Show more ${name}`, grow, { class: 'small' })));
}

function trashed({ items, silent, omitted }, source, matches) {
  const found = items.filter(({ claim, name, node }) => matches(`${claim} ${name} ${node}`));
  return [
    silent.slice(0, STEP).map(({ node, count: volumes, bytes: size }) => note('warn', 'The node ',
      link(nodeReference(node)), ` last reported ${count(volumes, 'volume')} with ${bytes(size)}, but doesn’t list `
      + 'them. Run ', h('code', null, 'martlet trash'), ' on its machine.')),
    omitted > 0 && note('warn', `${count(omitted, 'older volume')} left out: run martlet trash on their nodes.`),
    found.length ? feed('volumes', found, (volume) => volumeRow(volume, source))
      : !silent.length && empty(items.length ? 'No volume matches.' : 'The trash is empty.'),
  ];
}

function objects({ archive, list }, matches) {
  if (!archive) {
    return note('off', 'This cluster keeps no archive of changes, so its deletions are not recorded. ',
      h('code', null, 'martlet undelete --from SNAPSHOT'), ' brings objects back from a snapshot.');
  }
  if (list.error) return note('bad', `The archive can’t be read: ${short(list.error, 1000)}`);
  const found = list.items.filter((item) => matches(`${item.kind} ${fullName(item)}`));
  return [
    archive.state === 'failing' && note('warn', 'The archive of changes is failing, so deletions may be missing. Run ',
      h('code', null, 'martlet doctor backup'), ` on ${archive.machine}.`),
    list.warnings.slice(0, STEP).map((text) => note('warn', short(text, 1000))),
    list.omitted > 0 && note('warn', `${count(list.omitted, 'older deletion')} left out. `,
      h('code', null, 'martlet undelete'), ' still finds them by name.'),
    found.length ? feed('objects', found, objectRow)
      : empty(list.items.length ? 'No object matches.' : 'The archive has no deletion.'),
  ];
}

export function deletedView(_, query) {
  const [source, again] = once('', '/data/deleted', {}, replay);
  if (source.error?.status === 403) {
    return [heading('Recently deleted'),
      note('off', h('strong', null, 'You may not see this. '), 'It needs an administrator’s rights.')];
  }
  const matches = (text) => text.toLowerCase().includes(query.name?.toLowerCase() ?? '');
  const { archive, list } = source.value ?? {};
  return [
    heading('Recently deleted',
      list?.items && `From ${moment(list.from)} to ${clock(list.to)}. `
        + `Run a command on ${archive.machine}, as the owner of the data directory.`,
      filter('Filter by name or kind', query.name, (name) => setQuery({ name })), button('Refresh', again)),
    card('Volumes in the trash', loaded(pollGently('/data/trash'), (trash) => trashed(trash, source, matches))),
    card('Objects', source.value || source.error ? loaded(source, (answer) => objects(answer, matches))
      : h('p.empty.loading', null, 'Reading the archive…')),
    h('p.why', null, 'Objects that a controller makes, such as a Deployment’s pods, are not listed: they come back '
      + 'with their owner. The command says what has become of each claim’s data.'),
  ];
}
