// The JavaScript clients of clients_test.go: Node.js with http or fetch, and a browser page with fetch and EventSource.
async function visitAll(origin, kind) {
  const said = [];
  const name = kind + Math.random().toString(36).slice(2);
  const big = new Uint8Array(3000000);
  const ask = kind === 'http' ? byModule : byFetch;

  // Both return { status, first(), text(), leave() }.
  async function byFetch(path, body) {
    const left = new AbortController();
    const response = await fetch(origin + path, { method: body ? 'POST' : 'GET', body, signal: left.signal });
    const reader = response.body?.getReader();
    const decoder = new TextDecoder();
    return {
      status: response.status,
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
      const request = http.request(origin + path, { method: body ? 'POST' : 'GET' }, (response) => {
        const parts = response[Symbol.asyncIterator]();
        go({
          status: response.statusCode,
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
    const response = await ask(path, big);
    await response.text();
    said.push(what + ': ' + response.status);
  }
  const events = await ask('/events/' + name + '-leaves');
  await events.first();
  events.leave();
  said.push('left: ' + (await (await ask('/gone/' + name + '-leaves')).text()));
  // If the headers and the connection reset arrive together, a browser reports the error before it returns the headers.
  said.push('cut off: ' + (await ask('/cut').then((cut) => cut.text()).then(() => false, () => true)));
  const again = await ask('/unread');
  await again.text();
  said.push('again: ' + again.status);
  return said.join('\n');
}

if (typeof process !== 'undefined') {
  visitAll(process.argv[2], process.argv[3]).then((text) => console.log(text), (err) => { console.log(err); process.exit(1); });
}
