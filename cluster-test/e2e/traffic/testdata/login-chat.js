'use strict';

// The backend of TestDeploymentsKeepLogins. It keeps logins and socket.io sessions in memory, and responds with its PID.

const crypto = require('node:crypto');
const http = require('node:http');
const { Server } = require('socket.io');

const address = process.argv[2];
const pid = String(process.pid);
const route = crypto.createHash('md5').update(address).digest('hex'); // that of a server without route=
const logins = new Set();

const sessionID = (req) => /\bsid=([\w-]+)/.exec(req.headers.cookie ?? '')?.[1];

const server = http.createServer((req, res) => {
  if (req.url === '/login') {
    const id = crypto.randomUUID();
    logins.add(id);
    res.setHeader('Set-Cookie', [`sid=${id}; Path=/`, `route=${route}; Path=/`]);
  } else if (req.url !== '/health' && !logins.has(sessionID(req))) {
    res.statusCode = 401;
  } else if (req.url === '/logout') {
    logins.delete(sessionID(req));
  }
  res.end(pid);
});
server.keepAliveTimeout = 65_000;

const io = new Server(server, { allowRequest: (req, done) => done('not logged in', logins.has(sessionID(req))) });
io.on('connection', (socket) => {
  let said = 0;
  socket.emit('welcome', pid);
  socket.on('say', (text) => socket.emit('said', pid, ++said, text));
});

const [host, port] = address.split(':');
server.listen(Number(port), host);
