// Loads the page, and again if a file was lost on the way. Browsers drop their connections when the machine's network
// changes, which it does with each pod of a cluster on that machine.

const ATTEMPTS = 'martlet.attempts';

try {
  if (![...document.querySelectorAll('link[rel=stylesheet]')].every(({ sheet }) => sheet?.cssRules.length)) {
    throw new Error('a style sheet is missing');
  }
  await import('./main.js');
  sessionStorage.removeItem(ATTEMPTS);
} catch (error) {
  document.getElementById('page').textContent = `The page could not be loaded: ${error.message}`;
  const attempts = Number(sessionStorage.getItem(ATTEMPTS)) + 1;
  sessionStorage.setItem(ATTEMPTS, attempts);
  if (attempts <= 3) setTimeout(() => location.reload(), 500);
}
