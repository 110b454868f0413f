import { createHash, timingSafeEqual } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { Readable } from "node:stream";
import { createServer } from "node:tls";
import { Aedes } from "aedes";
import redisPersistence from "aedes-persistence-redis";
import redisEmitter from "mqemitter-redis";

const config = JSON.parse(readFileSync(process.argv[2], "utf8"));
const users = new Map(Object.entries(config.users));
const DENIED = 128;
const NO_RETAINED = 2;
const PROBE = /^system\/config\/[^/]+\/_probe\/[^/]+$/;

// A node that loses Redis misses messages. Exit, so that its clients reconnect and catch up.
function exit() {
  console.error("lost the connection to Redis");
  process.exit(1);
}
const redis = { ...config.redis, socketTimeout: 10_000, retryStrategy: exit };

function mayWrite(user, topic) {
  return PROBE.test(topic) || user.write.some((prefix) => topic.startsWith(prefix));
}

const persistence = redisPersistence(redis);
const broker = await Aedes.createBroker({
  persistence,
  mq: redisEmitter({ ...redis, enableReadyCheck: false }), // The check races with subscribing.
  heartbeatInterval: 5_000,
  preConnect(client, packet, done) {
    client.willTopic = packet.will?.topic;
    done(null, true);
  },
  authenticate(client, name, password, done) {
    const user = users.get(name);
    const hash = createHash("sha256").update(password ?? "").digest();
    if (!user || !timingSafeEqual(hash, Buffer.from(user.sha256, "hex"))) return done(null, false);
    client.user = user;
    done(null, client.willTopic === undefined || mayWrite(user, client.willTopic));
  },
  authorizePublish(client, packet, done) {
    // The will of a dead node's client has no client. It was checked at login.
    const isAllowed = client === null || mayWrite(client.user, packet.topic);
    done(isAllowed ? null : new Error(`may not write to ${packet.topic}`));
  },
  authorizeSubscribe(client, subscription, done) {
    done(null, subscription.topic.startsWith("system/config/") ? subscription : null);
  },
});

// Required: by default, the wills of a hung node are numbered as its own messages. When the node
// resumes, Aedes drops its messages as duplicates for each client that received such a will.
const publish = broker.publish.bind(broker);
broker.publish = (packet, ...rest) => publish({ ...packet, brokerId: broker.id }, ...rest);

// Required: send all retained messages of one subscription before handling the client's next packet.
// By default, Aedes lets later responses overtake them, and commands then miss workers and settings.
const readRetained = persistence.createRetainedStreamCombi.bind(persistence);
persistence.createRetainedStreamCombi = () => Readable.from([]);
broker.on("subscribe", (subscriptions, client) => client.emit("subscribed", subscriptions));

async function sendRetained(client) {
  const [subscriptions] = await once(client, "subscribed");
  const topics = subscriptions.filter(({ qos, rh }) => qos < DENIED && rh !== NO_RETAINED).map(({ topic }) => topic);
  if (topics.length === 0) return;
  for await (const message of readRetained(topics)) {
    if (client.closed) return;
    const packet = { ...message, retain: true, brokerId: null };
    if (message.messageExpiry) {
      // The status of a killed pod expires.
      const secondsLeft = Math.ceil((message.messageExpiry - Date.now()) / 1000);
      if (secondsLeft <= 0) continue;
      packet.properties = { ...message.properties, messageExpiryInterval: secondsLeft };
    }
    await new Promise((done) => client.deliverQoS(packet, done));
  }
}

function accept(socket) {
  const client = broker.handle(socket);
  const parser = client._parser;
  const [handle] = parser.listeners("packet");
  let queue = Promise.resolve();
  parser.removeAllListeners("packet").on("packet", (packet) => {
    queue = queue.then(() => {
      if (client.closed) return;
      const sent = packet.cmd === "subscribe" ? sendRetained(client) : undefined;
      handle.call(parser, packet);
      return sent;
    }).catch(() => client.close());
  });
}

const tls = { cert: readFileSync(config.cert), key: readFileSync(config.key), noDelay: true };
createServer(tls, accept).listen(config.port, config.host);
