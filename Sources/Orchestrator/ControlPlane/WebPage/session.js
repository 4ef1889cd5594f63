// Who is signed in, and whether the server is there. One heartbeat decides both; other requests only raise doubts.

import { doubts, send, sessionKey, setSessionKey, sleep } from './api.js';
import { redraw, restartAll } from './live.js';

const BEAT = 5000;
const BEAT_WHILE_LOST = 1500;
const PATIENCE = 8000;
const ATTEMPT = 'martlet.sign-in';

export const session = {
  /** Null while nobody is signed in. */
  user: null,
  end: null,
  /** Why the page asks to sign in. */
  notice: '',
  /** `{ since, why }` while the server can't be reached. */
  lost: null,
};

/** When the server last answered. */
let answered = new Date();

/** `credential` is `{ link }`, `{ token }` or `{ code, verifier }`. */
export async function signIn(credential) {
  const response = await send('/session', { method: 'POST', body: credential });
  setSessionKey(response.headers.get('Martlet-Key'));
  await accept(response);
}

/** Leaves for the OpenID provider. Only this tab can finish the sign-in. */
export async function goToProvider() {
  const { url, state, verifier } = await (await send('/provider', { method: 'POST', body: {} })).json();
  sessionStorage.setItem(ATTEMPT, JSON.stringify({ state, verifier, view: location.hash }));
  location.assign(url);
}

/** The provider's answer leaves the address, and so the browser's history, before anything else happens. */
async function returnFromProvider(answer) {
  const attempt = JSON.parse(sessionStorage.getItem(ATTEMPT));
  sessionStorage.removeItem(ATTEMPT);
  history.replaceState(null, '', location.pathname + (attempt?.view ?? ''));
  try {
    // Some providers leave the state out of a refusal.
    if (attempt && answer.has('error')) throw new Error(answer.get('error_description') ?? answer.get('error'));
    if (!attempt || answer.get('state') !== attempt.state) throw new Error('it was not started in this tab');
    await signIn({ code: answer.get('code'), verifier: attempt.verifier });
  } catch (error) {
    session.notice = `Signing in failed: ${error.message}`;
  }
}

export async function signOut() {
  await send('/session', { method: 'DELETE' });
  forget('You have signed out.');
}

async function accept(response) {
  const user = await response.json();
  answered = new Date();
  if (session.lost) restartAll();
  Object.assign(session, { user, end: response.headers.get('Martlet-Session-End'), notice: '', lost: null });
  redraw();
}

function forget(notice) {
  setSessionKey(null);
  Object.assign(session, { user: null, notice, lost: null });
  for (const dialog of document.querySelectorAll('dialog')) dialog.close();
  redraw();
}

export async function checkSession() {
  const answer = new URLSearchParams(location.search);
  if (answer.has('code') || answer.has('error')) await returnFromProvider(answer);
  const key = sessionKey();
  if (!key) return session.user && forget('You have signed out in another tab.');
  try {
    const response = await send('/session', { signal: AbortSignal.timeout(PATIENCE) });
    if (key === sessionKey()) await accept(response);
  } catch (error) {
    if (key !== sessionKey()) return;
    if (error.status === 401) return forget('Your session or its token has expired. Sign in again to continue.');
    session.lost = { since: answered, why: error.message };
    redraw();
  }
}

export async function keepSession() {
  let alarm;
  doubts.addEventListener('doubt', () => session.lost || alarm.abort());
  for (const event of ['visibilitychange', 'online', 'storage']) addEventListener(event, () => alarm.abort());
  for (;;) {
    alarm = new AbortController();
    await sleep(session.lost ? BEAT_WHILE_LOST : BEAT, alarm.signal);
    if (!document.hidden) await checkSession();
  }
}
