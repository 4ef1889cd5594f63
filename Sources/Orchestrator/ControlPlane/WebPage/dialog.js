// Modal dialogs and short messages. The browser's <dialog> keeps the focus inside, and gives it back.

import { element, h, render } from './dom.js';
import { short } from './format.js';
import { button, note } from './widgets.js';

export function toast(text, tone = 'good') {
  const node = element(note(tone, short(text)));
  document.getElementById('toasts').append(node);
  setTimeout(() => node.remove(), 6000);
}

/** Hands texts, bytes or blobs to the browser as one file. */
export function download(name, parts) {
  const href = URL.createObjectURL(new Blob(parts, { type: 'application/octet-stream' }));
  element(h('a', { href, download: name })).click();
  setTimeout(() => URL.revokeObjectURL(href), 60000);
}

/** Opens an empty dialog. `signal` aborts when it closes. */
export function openDialog(label, className) {
  const controller = new AbortController();
  const onclose = () => {
    controller.abort();
    node.remove();
  };
  const node = element(h('dialog', { 'aria-label': label, class: className, onclose }));
  document.body.append(node);
  node.showModal();
  return { node, signal: controller.signal };
}

/**
 * Asks before an action. `content()` describes the question. `act(form, { signal, draw })` does it and resolves to
 * what to say; where it fails, the dialog stays and tells why. Returns the same `{ signal, draw }`.
 */
export function ask({ title, content, verb, isDangerous = false, act }) {
  const { node, signal } = openDialog(title);
  let failure = null;
  let isBusy = false;
  const onsubmit = async (event) => {
    event.preventDefault();
    if (isBusy) return;
    [failure, isBusy] = [null, true];
    draw();
    try {
      toast(await act(new FormData(event.target), { signal, draw }));
      node.close();
    } catch (error) {
      [failure, isBusy] = [error, false];
      draw();
    }
  };
  const draw = () => render(node, h('form', { onsubmit },
    h('h2', null, title), content(), failure && note('bad', short(failure.message, 1000)),
    h('footer', null, button('Cancel', () => node.close()),
      h('button', { class: isDangerous ? 'danger' : 'primary', 'aria-disabled': isBusy }, verb))));
  draw();
  node.querySelector('input, button').focus();
  return { signal, draw };
}
