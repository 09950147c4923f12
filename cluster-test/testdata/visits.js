// What clients in JavaScript do in client_test.go: Node.js by its module http or by fetch, and a page by fetch and EventSource.
async function visitAll(origin, kind) {
  const said = [];
  const name = kind + Math.random().toString(36).slice(2);
  const big = new Uint8Array(3000000);
  const ask = kind === 'http' ? byModule : byFetch;

  // Both return { status, first(), text(), leave() }.
  async function byFetch(path, body) {
    const left = new AbortController();
    const reply = await fetch(origin + path, { method: body ? 'POST' : 'GET', body, signal: left.signal });
    const reader = reply.body?.getReader();
    const decoder = new TextDecoder();
    return {
      status: reply.status,
      first: async () => decoder.decode((await reader.read()).value),
      text: async () => {
        let text = '';
        for (let part = await reader?.read(); part && !part.done; part = await reader.read()) text += decoder.decode(part.value);
        return text;
      },
      leave: () => left.abort(),
    };
  }

  function byModule(path, body) {
    const http = require('node:http');
    return new Promise((go, failed) => {
      const request = http.request(origin + path, { method: body ? 'POST' : 'GET' }, (reply) => {
        const parts = reply[Symbol.asyncIterator]();
        go({
          status: reply.statusCode,
          first: async () => String((await parts.next()).value),
          text: async () => {
            let text = '';
            for (let part = await parts.next(); !part.done; part = await parts.next()) text += part.value;
            return text;
          },
          leave: () => request.destroy(),
        });
      });
      request.on('error', failed);
      request.end(body);
    });
  }

  if (kind === 'page') {
    const source = new EventSource(origin + '/events/' + name);
    const events = [];
    await new Promise((go) => {
      source.onmessage = (event) => {
        events.push(event.data);
        if (events.length > 1) go(source.close());
        else fetch(origin + '/cue/' + name);
      };
    });
    said.push('events: ' + events.join(', '));
  } else {
    const events = await ask('/events/' + name);
    const first = await events.first();
    await (await ask('/cue/' + name)).text();
    said.push('events: ' + first.slice(6).trim() + ', ' + (await events.text()).slice(6).trim());
  }
  said.push('upload: ' + (await (await ask('/upload', big)).text()));
  for (const [what, path] of [['unread', '/unread'], ['too large', '/limited'], ['denied', '/straight/denied'], ['early', '/straight/early']]) {
    const reply = await ask(path, big);
    await reply.text();
    said.push(what + ': ' + reply.status);
  }
  const events = await ask('/events/' + name + '-leaves');
  await events.first();
  events.leave();
  said.push('left: ' + (await (await ask('/gone/' + name + '-leaves')).text()));
  // Where the head and the break arrive together, a browser tells of the break before it gives the head.
  said.push('cut off: ' + (await ask('/cut').then((cut) => cut.text()).then(() => false, () => true)));
  const again = await ask('/unread');
  await again.text();
  said.push('again: ' + again.status);
  return said.join('\n');
}

if (typeof process !== 'undefined') {
  visitAll(process.argv[2], process.argv[3]).then((text) => console.log(text), (err) => { console.log(err); process.exit(1); });
}
