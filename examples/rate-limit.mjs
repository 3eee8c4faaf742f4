// A web server that allows each address 5 requests a minute, however many such servers run. The argument is its port.
import { createServer } from 'node:http';
import { connect } from 'distributed/client';

const db = connect(); // 127.0.0.1:8080, or what DISTRIBUTED_ADDRESSES says
const port = Number(process.argv[2] ?? 3000);

const server = createServer(async (request, response) => {
  try {
    const key = `requests/${request.socket.remoteAddress}`;
    const { allowed, remaining, resetMs } = await db.limit(key, { max: 5, windowMs: 60_000 });
    if (allowed) response.end(`hello; ${remaining} left\n`);
    else response.writeHead(429, { 'retry-after': `${Math.ceil(resetMs / 1000)}` }).end('too many requests\n');
  } catch (error) {
    console.error(String(error));
    response.writeHead(503).end('try again later\n');
  }
});

server.listen(port, '127.0.0.1', () => console.log(`listening on http://127.0.0.1:${port}`));
