// The store's members.

import { call } from '../api.js';
import { h } from '../dom.js';
import { bytes, count, number, short } from '../format.js';
import { repeat } from '../live.js';
import { badge, card, empty, heading, loaded, note, sparkline, table, tile } from '../widgets.js';

const SAMPLES = 60;

const ROLES = {
  leader: { tone: 'good', word: 'Leader' },
  follower: { tone: 'info', word: 'Follower' },
  leaderless: { tone: 'warn', word: 'Knows no leader' },
  silent: { tone: 'bad', word: 'No answer' },
};

/** The members, with `rates`: the revisions a second between one survey and the next. */
export function storeSurvey() {
  return repeat('store', 1000, async (signal, last) => {
    const { members, problems = [], time } = await call('/data/store', { signal });
    members.sort((a, b) => (a.name ?? '').localeCompare(b.name));
    const revision = Math.max(0, ...members.map((member) => member.revision ?? 0));
    const rates = last?.rates.slice(-SAMPLES) ?? [];
    if (last?.revision && revision && time > last.time) {
      rates.push((1000 * Math.max(0, revision - last.revision)) / (time - last.time));
    }
    const leader = members.filter(({ role }) => role === 'leader').sort((a, b) => b.term - a.term)[0];
    return { members, problems, time, revision, rates, leader };
  });
}

export function writesTile(label, { rates }, caption) {
  const recent = rates.slice(-5);
  const rate = recent.length ? number(recent.reduce((sum, each) => sum + each) / recent.length) : '…';
  return tile(label, [rate, h('small', null, ' writes/s')],
    sparkline(rates, `Writes per second in the last minute, at most ${number(Math.max(0, ...rates))}`),
    h('p.why', null, caption));
}

function memberRow({ id, name, urls, role, learner, revision, lag, size, quota, latency, version }) {
  const figures = role === 'silent' ? ['', '', '', '', ''] : [
    number(revision), lag ? count(lag, 'entry', 'entries') : 'None',
    [bytes(size), quota > 0 && h('small', null, ` of ${bytes(quota)}`)],
    latency === undefined ? 'Reads fail' : `${number(latency)} ms`, version,
  ];
  const state = learner && role === 'follower' ? { tone: 'busy', word: 'Learner' } : ROLES[role];
  const member = [h('strong', null, name || id), h('small.line', null, urls.join(', '))];
  return { key: id, cells: [member, badge(state), ...figures] };
}

function survey(store) {
  const { members, problems, leader, revision } = store;
  const voters = members.filter(({ learner }) => !learner);
  const answering = voters.filter(({ role }) => role !== 'silent').length;
  const spare = answering - Math.floor(voters.length / 2) - 1;
  const margin = spare < 0 ? 'Too few for a quorum' : spare ? `${number(spare)} more may fail` : 'No more may fail';
  return [
    problems.length > 0 && note('bad', `${problems.join('. ')}.`,
      members.flatMap(({ name, errors = [] }) =>
        errors.map((text) => h('small.line', null, `${name}: ${short(text)}`)))),
    h('div.tiles', null,
      tile('Leader', leader?.name ?? 'None', leader && h('p.why', null, `In term ${number(leader.term)}`)),
      tile('Quorum', [answering, h('small', null, ` of ${voters.length} answer`)], h('p.why', null, margin)),
      tile('Revision', number(revision), h('p.why', null, 'Grows with each write')),
      writesTile('Load', store)),
    card('Members', members.length
      ? table(['Member', 'Role', 'Revision', 'Lag', 'Size', 'Latency', 'Version'], members.map(memberRow))
      : empty('No member answers.')),
    h('p.why', null, 'Lag counts the log entries a member has yet to apply. Latency is that of a linearizable read '
      + 'through the member, from the API server.'),
  ];
}

export function storeView() {
  return [heading('Store', 'The replicated key-value store that holds the cluster.'), loaded(storeSurvey(), survey)];
}
