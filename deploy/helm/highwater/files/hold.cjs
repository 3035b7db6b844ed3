// Stands in for the node in a held pod: alive, never ready, and with the data directory left alone.
const { readFileSync } = require('node:fs');

const { HIGHWATER_TLS_CERT: cert, HIGHWATER_TLS_KEY: key } = process.env;
const notice = 'held: to start the node, remove this pod from heldPods and delete it\n';
const server = cert
  ? require('node:https').createServer({ cert: readFileSync(cert), key: readFileSync(key) })
  : require('node:http').createServer();
server.on('request', ({ url }, response) => {
  response.writeHead(url === '/healthz' ? 200 : 503).end(notice);
});
server.listen(9094, () => process.stderr.write(notice));
process.on('SIGTERM', () => process.exit(0));
