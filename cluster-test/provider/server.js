// @ts-check
// Runs the npm package oidc-provider with HTTPS, short-lived tokens and refresh token rotation. Its login page accepts anyone.
// Arguments: the issuer, the path of a certificate and key without ".crt" and ".key", and the client's registration as JSON.

import { readFileSync } from 'node:fs';
import { createServer } from 'node:https';
import Provider from 'oidc-provider';

const [issuer, keyPair, client] = process.argv.slice(2);

/** @type {import('oidc-provider').Configuration} */
const configuration = {
  clients: [{ ...JSON.parse(client), grant_types: ['authorization_code', 'refresh_token'] }],
  claims: { email: ['email', 'email_verified'], profile: ['groups'] },
  findAccount: (_, id) => ({
    accountId: id,
    claims: () => ({ sub: id, email: `${id}@example.com`, email_verified: true, groups: ['staff', 'oncall'] }),
  }),
  features: { backchannelLogout: { enabled: true } },
  issueRefreshToken: () => true,
  rotateRefreshToken: true,
  ttl: { AccessToken: 5 },
  // The default refuses to send a logout to a loopback address.
  fetch: (url, options) => globalThis.fetch(url, /** @type {RequestInit} */ ({ ...options, dispatcher: undefined })),
};

const provider = new Provider(issuer, configuration);
provider.on('grant.success', (ctx) => console.log('granted', ctx.oidc.params?.grant_type));
provider.on('grant.error', (_, error) => console.log('refused', error.error_detail));
provider.on('backchannel.error', (_, error) => console.log('logout failed', error.message));

const { hostname, port } = new URL(issuer);
const tls = { cert: readFileSync(`${keyPair}.crt`), key: readFileSync(`${keyPair}.key`) };
createServer(tls, provider.callback()).listen(Number(port), hostname);
