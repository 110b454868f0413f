// Print the settings of a worker, and again after each change: node follow.mjs stt-worker
// It finds the fleet in the variables of workers (variables.rst), and speaks as much of MQTT 3.1.1 as it needs.
import { randomBytes } from 'node:crypto'
import { connect } from 'node:net'
import { computeSettings, readWriters, scopesOf } from './reader.mjs'

const { TARS_SETTINGS_BROKER, TARS_SETTINGS_FLEET_KEY, TARS_SETTINGS_INSTANCE, TARS_SETTINGS_GROUPS = '',
  TARS_SETTINGS_PREFIX = 'system/config' } = process.env
const fleet = { fleet_key: TARS_SETTINGS_FLEET_KEY, prefix: TARS_SETTINGS_PREFIX, service: process.argv[2],
  instance: TARS_SETTINGS_INSTANCE, groups: TARS_SETTINGS_GROUPS.split(',').filter(group => group) }
const trustTopic = `${fleet.prefix}/_trust`
const seconds = () => Math.floor(Date.now() / 1000)

const messages = {} // The newest ones of each topic. An older one can be right, if somebody has damaged the last one.
const requested = new Set()
let printed = ''

function receive(topic, payload) {
  const text = payload.toString('base64'), known = messages[topic] ?? []
  try {
    if (topic === trustTopic) subscribe(readWriters(fleet, text))
    messages[topic] = [...known.filter(other => other !== text), text].slice(-16)
    print()
  } catch {
    messages[topic] = known // It is garbage, as an empty one is.
  }
}

function subscribe(writers) {
  const topics = scopesOf(fleet).flatMap(scope => writers.map(({ id }) => `${fleet.prefix}/${scope}/${id}`))
  const added = topics.filter(topic => !requested.has(topic))
  added.forEach(topic => requested.add(topic))
  while (added.length) send(0x82, [0, 1], ...added.splice(0, 8).map(topic => [...text(topic), 0])) // R2
}

function print() {
  const trust = messages[trustTopic]?.at(-1)
  if (!trust) return
  const settings = JSON.stringify(computeSettings({ ...fleet, trust, now: seconds() }, messages, seconds()))
  if (settings !== printed) console.log(printed = settings)
}

const text = string => [Buffer.byteLength(string) >> 8, Buffer.byteLength(string) & 255, ...Buffer.from(string)]

function send(type, ...parts) {
  const body = parts.flat(), length = []
  for (let rest = body.length; rest || !length.length; rest >>= 7) length.push((rest & 127) | (rest > 127 ? 128 : 0))
  broker.write(Buffer.from([type, ...length, ...body]))
}

const { hostname, port } = new URL(TARS_SETTINGS_BROKER)
const broker = connect(port || 1883, hostname, () => {
  send(0x10, text('MQTT'), [4, 2, 0, 60], text(`reader-${randomBytes(4).toString('hex')}`))
  send(0x82, [0, 1], text(trustTopic), [0])
  setInterval(() => (send(0xc0), print()), 1000) // This keeps the connection, and ends temporary values.
})
let received = Buffer.alloc(0)
broker.on('data', data => {
  received = Buffer.concat([received, data])
  for (;;) {
    let length = 0, start = 1
    while (received[start] > 127) length += (received[start] & 127) << (7 * (start++ - 1))
    length += received[start] << (7 * (start - 1))
    const end = ++start + length
    if (!(received.length >= end)) return
    const body = received.subarray(start, end)
    if (received[0] >> 4 === 3) receive(body.subarray(2, 2 + body.readUInt16BE()).toString(), body.subarray(2 + body.readUInt16BE()))
    received = received.subarray(end)
  }
})
