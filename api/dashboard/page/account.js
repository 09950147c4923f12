// @ts-check
// Who uses the page: the name and role in the top bar, and the form that asks for a token.

import { setToken, token } from './api.js';
import { button, empty, icon, panel, tag } from './components.js';
import { access } from './data.js';
import { h } from './dom.js';
import { refresh } from './poll.js';

/** @import { APIError } from './api.js' */
/** @import { View } from './types.d.ts' */

/** account renders the user's name and role, if the API location has roles. */
export function account() {
  const { name, role, logout_uri: logoutURI } = access() ?? {};
  const signOut = token() ? () => useToken('') : logoutURI && (() => location.assign(logoutURI));
  return role && h('span', { id: 'account' },
    h('span', { class: 'dim', title: name }, name), tag(role), signOut && button('Sign out', signOut));
}

/** signInAgain offers to load the page again, which leads to the identity provider. @returns {View} */
export function signInAgain() {
  const form = h('form', null,
    h('p', { class: 'dim' }, 'You have logged out, or your session has expired.'),
    button('Sign in', () => location.reload(), { class: 'primary' }));
  return { title: 'Sign in', content: [panel('sign-in', 'Your session has ended', null, form)] };
}

/** useToken loads the page again, so that it keeps no data of the previous user. @param {string} value */
function useToken(value) {
  setToken(value);
  location.reload();
}

let isMalformed = false; // the last input was not a token

/** @param {SubmitEvent} e */
function submitToken(e) {
  e.preventDefault();
  const value = String(new FormData(/** @type {HTMLFormElement} */ (e.target)).get('token')).trim();
  isMalformed = !/^weir_[!-~]+$/.test(value);
  if (isMalformed) refresh();
  else useToken(value);
}

/** signIn asks for a token. @param {APIError} refusal why the API refused the current one @returns {View} */
export function signIn(refusal) {
  const problem = isMalformed ? 'This is not a token. A token starts with "weir_".' : token() && refusal.message;
  const form = h('form', { onsubmit: submitToken },
    h('label', null, 'Token', h('input', { type: 'password', name: 'token', required: true, autofocus: true, autocomplete: 'off' })),
    h('p', { class: 'dim' }, 'An admin creates one with ', h('code', null, 'weir token create'), '. This tab keeps it until it is closed.'),
    problem && h('p', { key: 'error', class: 'error', role: 'alert' }, icon('bad'), problem),
    h('button', { key: 'submit', type: 'submit', class: 'primary' }, 'Sign in'));
  const insecure = empty('The API requires a token, which must not be sent over plain HTTP. Open this page with HTTPS, or at localhost.');
  return { title: 'Sign in', content: [panel('sign-in', 'API token', null, isSecureContext ? form : insecure)] };
}
