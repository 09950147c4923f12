// Usage: node users.js COUNT NODE...
//
// Users of server.js. Each logs in, clicks with pauses, logs out and is replaced. Every request goes to a random node. A third of the
// users also have a Socket.IO connection, which either polls or upgrades to a WebSocket.
//
// Each visit ends with a line: "ok PID FAMILY", or "failed: REASON".

import { setTimeout as sleep } from 'node:timers/promises';
import { io } from 'socket.io-client';

const clicksPerVisit = 3;
const maxPauseMS = 1000;
const pageLoadMS = 200;
const timeoutMS = 30_000;

const [count, ...nodes] = process.argv.slice(2);
const randomNode = () => `http://${nodes[Math.floor(Math.random() * nodes.length)]}`;
const pause = () => sleep(maxPauseMS * (1 - Math.random() / 2));

class User {
  /** @type {Map<string, string>} */
  cookies = new Map();

  cookieHeader() {
    return [...this.cookies].map(([name, value]) => `${name}=${value}`).join('; ');
  }

  /**
   * @param {string} method
   * @param {string} path
   */
  async request(method, path) {
    const options = { method, headers: { cookie: this.cookieHeader() }, signal: AbortSignal.timeout(timeoutMS) };
    const response = await fetch(randomNode() + path, options);
    for (const line of response.headers.getSetCookie()) {
      const [, name, value] = /^([^=]*)=([^;]*)/.exec(line) ?? [];
      this.cookies.set(name, value);
    }
    const body = await response.text();
    if (!response.ok) throw new Error(`${path}: ${response.status} ${body.slice(0, 80)}`);
    return { body, headers: response.headers };
  }

  /** @param {boolean} upgrade */
  async connect(upgrade) {
    await this.request('HEAD', '/socket.io/socket.io.min.js'); // this stores the cookie of the other upstream
    const socket = io(randomNode(), { upgrade, forceNew: true, reconnection: false, extraHeaders: { cookie: this.cookieHeader() } });
    await new Promise((resolve, reject) => socket.on('connect', () => resolve(undefined)).on('connect_error', reject));
    return socket;
  }

  async visit() {
    const login = await this.request('POST', '/login');
    await sleep(pageLoadMS);
    const kind = Math.floor(Math.random() * 6);
    const socket = kind < 2 ? await this.connect(kind === 1) : undefined;
    try {
      for (let i = 0; i < clicksPerVisit; i++) {
        await pause();
        await this.request('POST', '/click');
        await socket?.timeout(timeoutMS).emitWithAck('say');
      }
    } finally {
      socket?.close();
    }
    await pause();
    await this.request('POST', '/logout');
    return `${login.body} ${login.headers.get('X-Family')}`;
  }
}

async function visitForever() {
  await sleep(Math.random() * clicksPerVisit * maxPauseMS);
  for (;;) {
    try {
      console.log('ok', await new User().visit());
    } catch (error) {
      console.log('failed:', new Date().toISOString(), String(error));
      await sleep(maxPauseMS);
    }
  }
}

for (let i = 0; i < Number(count); i++) visitForever();
