// For somebody without a session.

import { call } from '../api.js';
import { h } from '../dom.js';
import { keep, redraw, repeat } from '../live.js';
import { goToProvider, session, signIn } from '../session.js';
import { brand } from '../shell.js';
import { note } from '../widgets.js';

const INTERVAL = 30000;

export function signInView() {
  const state = keep('sign-in', () => ({ failure: '' }));
  const onsubmit = async (event) => {
    event.preventDefault();
    try {
      await signIn({ token: event.target.elements.token.value.trim() });
    } catch (error) {
      state.failure = error.status === 401 ? 'The server does not know this token, or it has expired.' : error.message;
      redraw();
    }
  };
  const issuer = repeat('provider', INTERVAL, (signal) => call('/provider', { signal })).value?.issuer;
  const onclick = () => goToProvider().catch((error) => {
    session.notice = `Signing in failed: ${error.message}`;
    redraw();
  });
  return h('main.door', null, h('form.card', { onsubmit },
    h('p.brand', null, brand()),
    h('h1', { tabindex: -1 }, 'Sign in'),
    session.lost && note('bad', session.lost.why, ' The page keeps trying.'),
    session.notice && h('div', { role: 'alert' }, note('info', session.notice)),
    issuer && h('button.primary', { type: 'button', onclick }, `Sign in with ${new URL(issuer).host}`),
    h('p', null, issuer ? 'Or run' : 'Run', ' this where you have a kubeconfig, and open the link that it prints:'),
    h('pre.code', null, 'martlet ui'),
    h('label', { for: 'token' }, 'Or paste a token, such as one from ', h('code', null, 'kubectl create token'), ':'),
    h('input', { id: 'token', name: 'token', type: 'password', required: true, autocomplete: 'off' }),
    state.failure && note('bad', state.failure),
    h(issuer ? 'button' : 'button.primary', null, 'Sign in')));
}
