// Print the settings that a worker computes from the messages in a file: node reader.mjs ../../tests/vectors/scopes.json
// With marks.json, it prints the workers that have vanished.
// This is protocol.rst as a program. It needs the key of a whole fleet, and it does not follow changes of the root key.
// `follow.mjs` uses it to follow a live fleet.
import { isUtf8 } from 'node:buffer'
import { createDecipheriv, createHash, createHmac, createPublicKey, verify } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { deflateSync, inflateSync } from 'node:zlib'

let fleetKey, root, prefix, now, writers // of the fleet that `computeSettings` reads

const shorten = bytes => createHash('sha512').update(bytes).digest('hex').slice(0, 32)
const idOf = publicKey => shorten(Buffer.from(publicKey, 'hex'))

function decrypt(topic, payload) {
  const name = topic.slice(prefix.length + 1).split(/[@/]/)[0]
  const key = createHmac('sha256', fleetKey.subarray(32)).update(name === '_trust' ? '_all' : name).digest()
  const cipher = createDecipheriv('chacha20-poly1305', key, payload.subarray(0, 12), { authTagLength: 16 })
  cipher.setAAD(Buffer.from(topic)).setAuthTag(payload.subarray(-16))
  return inflateSync(Buffer.concat([cipher.update(payload.subarray(12, -16)), cipher.final()])).toString('latin1')
}

// Lines and their parts are strings with one character for each byte, because signatures and ids belong to the bytes.
const toBytes = source => Buffer.from(source, 'latin1')
const parse = source => JSON.parse(toBytes(source).toString())

function signedBodies(purpose, publicKey, topic, payload) {
  const x = Buffer.from(publicKey, 'hex').toString('base64url')
  const key = createPublicKey({ key: { kty: 'OKP', crv: 'Ed25519', x }, format: 'jwk' })
  return decrypt(topic, Buffer.from(payload, 'base64')).split('\n').slice(0, 32).flatMap(line => {
    if (levelsOf(line) > 64 || !isJson(line)) return []
    const { v, sigs, body } = Object.fromEntries(fieldsOf(line))
    const signed = toBytes(`tars2 ${purpose} ${idOf(root)} ${idOf(publicKey)} ${body}`)
    const isSigned = v === '2' && verify(null, signed, key, Buffer.from(parse(sigs)[idOf(publicKey)] ?? '', 'hex'))
    return isSigned ? [{ ...parse(body), id: shorten(toBytes(body)), source: body, line: toBytes(line) }] : []
  })
}

function isJson(source) {
  try { return isObject(parse(source)) } catch { return false }
}

function levelsOf(json) {
  let level = 0, highest = 0
  for (const [token] of json.matchAll(/"(?:\\.|[^"\\])*"|[[\]{}]/g)) {
    if ('[{'.includes(token)) highest = Math.max(highest, ++level)
    if (']}'.includes(token)) level--
  }
  return highest
}

// Return the texts of all items of a JSON array or object. J4 compares deltas by their text, which JSON.parse drops.
function split(json) {
  const parts = ['']
  let depth = 0
  for (const [token] of json.matchAll(/"(?:\\.|[^"\\])*"|./gs)) {
    if (']}'.includes(token)) depth--
    if (depth === 1 && token === ',') parts.push('')
    else if (depth > 0) parts[parts.length - 1] += token
    if ('[{'.includes(token)) depth++
  }
  return parts.map(part => part.trim()).filter(part => part)
}

// Return the names of an object's fields, each with the text of its value.
const fieldsOf = json => split(json).map(part => part.match(/^"(.*?)"\s*:\s*(.*)$/s).slice(1))

const isCount = text => /^\d+$/.test(text) && Number.isSafeInteger(Number(text))
const isQuoted = text => text[0] === '"' && isUtf8(toBytes(text))
const isDict = text => text[0] === '{'
const isList = text => text[0] === '['
const isListOfTexts = text => isList(text) && split(text).every(isQuoted)
const isListOfCounts = text => isList(text) && split(text).every(isCount)
const isValues = text => isDict(text) && isUtf8(toBytes(text)) && isFinite(parse(text))
const JOURNAL = { scope: isQuoted, trust: isCount, complete_since: isCount, deltas: isList }
const DELTA = { epoch: isCount, at: isCount, by: isQuoted, reason: isQuoted, set: isValues, unset: isListOfTexts,
  for_s: isCount, time: isCount, secret: isListOfTexts, signers: isListOfTexts, after: isCount, order: isCount,
  merged: isListOfCounts, nonce: isQuoted }

// Return whether an object has some fields, and whether each known field has its type. All of equal names must have it.
function hasForm(json, types, required) {
  const fields = fieldsOf(json)
  return required.every(name => fields.some(field => field[0] === name)) &&
    fields.every(([name, text]) => !Object.hasOwn(types, name) || types[name](text))
}

const isObject = value => Object.prototype.toString.call(value) === '[object Object]'
const isText = value => typeof value === 'string'
const isFinite = value => (Object(value) === value ? Object.values(value).every(isFinite) : Math.abs(value) !== Infinity)
// JavaScript writes half of a surrogate pair, "\ud83d", for a text that was cut within an emoji.
const isCut = json => /\\ud[89a-f]/i.test(json.replace(/\\ud[89ab]..\\ud[c-f]..|\\[^u]/gi, ''))
const isKey = key => isText(key) && [...key].length <= 128 &&
  key.split('.').every(part => /^(?![0-9])[0-9A-Za-z_\u00a1-\u1fff\u2070-\ud7ff\uf900-\u{10ffff}]+$/u.test(part))
const keysAbove = key => key.split('.').map((_, i, parts) => parts.slice(0, i + 1).join('.')) // And the key itself.

// Return the names in a key. Those of "_entry.quotas._living_2Droom" are "quotas" and "living-room" (K1).
function namesIn(key) {
  if (!/^_entry\.[^.]+(\.([A-Za-z]\w*|_([0-9A-Za-z]|_[0-9A-F]{2})*))+$/.test(key)) return key.split('.')
  const [, field, ...codes] = key.split('.')
  const decode = code => (code[0] === '_' ? decodeURIComponent(code.slice(1).replaceAll('_', '%')) : code)
  try {
    return [field, ...codes.map(decode)]
  } catch { // The bytes are not UTF-8.
    return key.split('.')
  }
}

// Return whether a key is a marker, which changes no setting (K2). The others are the keys of the same delta.
const pathOf = key => JSON.stringify(namesIn(key))
const isMarker = (key, value, others) => /^_entry\.[^.]+(\.[A-Za-z]\w*)*$/.test(key) || (value === undefined &&
  key.startsWith('_entry.') && others.some(other => !other.startsWith('_entry.') && pathOf(other) === pathOf(key)))

// Keys are sorted by the code points of this text (S4).
const escape = character => '%' + Buffer.from(character).toString('hex').toUpperCase()
const textOf = names => names.map(name => name.replace(/[.=\0-\x1f\x7f]|:(?=\n?$)|%(?=[0-9A-Fa-f]{2})/g, escape)).join('.')
const compare = (a, b) => Buffer.compare(Buffer.from(a), Buffer.from(b))

// Return the places that a delta states, by path. If any of them is malformed, it states none (S4).
function placesOf(source) {
  const { places = '{}' } = Object.fromEntries(fieldsOf(source))
  const isPlace = items => items.length === 3 && isCount(items[0]) && isQuoted(items[1]) && ['true', 'false'].includes(items[2])
  const isValid = isDict(places) && isUtf8(toBytes(places)) && fieldsOf(places).every(([, text]) => isList(text) && isPlace(split(text)))
  const stated = Object.entries(isValid ? parse(places) : {}).filter(([key]) => isKey(key) && !isMarker(key, null, []))
  return new Map(stated.map(([key, place]) => [pathOf(key), place]))
}

function assignmentsOf(source, knownAt) {
  const isWellFormed = isDict(source) && hasForm(source, DELTA, ['epoch', 'at'])
  const { epoch, at, set = {}, unset = [], for_s = 0 } = isWellFormed ? parse(source) : {}
  const changes = [...Object.entries(set), ...unset.map(key => [key])]
  const keys = changes.map(([key]) => key)
  const isValid = epoch > 0 && new Set(keys).size === keys.length && keys.every(isKey)
  const applied = isValid ? changes.filter(([key, value]) => !isMarker(key, value, keys)).map(([key]) => key) : []
  if (!isValid || new Set(applied.map(pathOf)).size < applied.length) return [{ key: source, epoch: 0 }] // Only itself covers it.
  changes.sort(([a], [b]) => compare(textOf(namesIn(a)), textOf(namesIn(b)))) // "audio" is applied before "audio.gain".
  const places = placesOf(source)
  const hasEnded = for_s && Math.min(at, knownAt) + for_s <= now
  const isVoid = key => isCut(source) || !applied.includes(key)
  return changes.map(([key, value]) => ({ key, value, epoch, for_s, hasEnded, isVoid: isVoid(key), keys: applied, places }))
}

const maySet = (grants, scope, key) => grants.includes('*') || [scope, scope.split('@')[0]].some(granted =>
  grants.includes(granted) || namesIn(key).some((_, i, names) => grants.includes([granted, ...names.slice(0, i + 1)].join('.'))))
const replaces = (a, b) => keysAbove(b.key).includes(a.key) && (b.for_s || !a.for_s)
const covers = (a, b) => a.isCut <= b.isCut &&
  b.all.every(old => a.all.some(assignment => assignment.epoch >= old.epoch && replaces(assignment, old)))

function assign(tree, [name, ...rest], value) { // The value is undefined if the key was unset.
  const { [name]: _, ...others } = tree
  const old = Object.hasOwn(tree, name) ? tree[name] : undefined
  if (!rest.length) return value === undefined ? others : { ...tree, [name]: value }
  if (!isObject(old) && value === undefined) return tree
  return { ...tree, [name]: assign(isObject(old) ? old : {}, rest, value) }
}

function overlay(lower, upper) {
  if (!isObject(lower) || !isObject(upper)) return upper
  return Object.entries(upper).reduce((tree, [key, value]) => ({ ...tree, [key]: overlay(tree[key], value) }), lower)
}

const sum = numbers => numbers.reduce((a, b) => a + b, 0)
const fit = journals => sum(journals.map(({ line }) => line.length + 1)) <= 1_000_000 &&
  sum(journals.map(({ line }) => deflateSync(line).length + 28)) <= 250_000

function settingsOf(scope, messages, knownAt) {
  const assignments = writers.flatMap(({ id, key, grants }) => {
    const topic = `${prefix}/${scope}/${id}`
    const lines = [messages[topic] ?? []].flat().flatMap(payload => signedBodies('journal', key, topic, payload))
    const journals = [...new Map(lines.map(journal => [journal.id, journal])).values()]
      .filter(journal => journal.scope === scope && hasForm(journal.source, JOURNAL, Object.keys(JOURNAL)))
    for (const journal of journals) {
      journal.all = split(Object.fromEntries(fieldsOf(journal.source)).deltas).flatMap(delta => assignmentsOf(delta, knownAt))
      journal.isCut = isCut(journal.source)
      journal.last = Math.max(0, ...journal.all.map(({ epoch }) => epoch))
    }
    const isCovered = a => journals.some(b => a !== b && covers(b, a) && (b.id > a.id || !covers(a, b)))
    const byId = (a, b) => (a.id < b.id ? -1 : 1)
    const sideBySide = journals.filter(a => !isCovered(a)).sort((a, b) => a.last - b.last || byId(a, b)).slice(-16)
    while (sideBySide.length > 1 && !fit(sideBySide)) sideBySide.shift()
    return sideBySide.sort(byId).flatMap(a => a.all).filter(({ keys, isVoid }) => !isVoid && keys?.every(name => maySet(grants, scope, name)))
  }).sort((a, b) => a.epoch - b.epoch) // This keeps the order of writers, journals and positions.
  const ordered = assignments.map(a => ({ ...a, names: namesIn(a.key) }))
  const inEffect = ordered.filter((a, i) => !a.hasEnded && !ordered.slice(i + 1).some(b => isAbove(b, a) && (a.for_s || !b.for_s)))
  const applied = inEffect.filter((a, i) => !inEffect.slice(i + 1).some(b => isAbove(b, a) && b.value === undefined))
  const tree = applied.reduce((tree, { names, value }) => assign(tree, names, value), {})
  return Object.fromEntries(Object.entries(tree).map(([name, value]) => [name, inOrder(value, [name], applied)]))
}

// Return a value with its entries in their places (S4). JavaScript moves names that are integers to the front regardless.
function inOrder(value, names, applied) {
  if (!isObject(value)) return value
  const places = Object.keys(value).map(name => ({ name, ...placeOf([...names, name], applied) }))
  const isStated = epoch => places.some(place => place.isStated && place.epoch === epoch)
  places.sort((a, b) => a.epoch - b.epoch || (isStated(a.epoch) ? compare(a.key, b.key) : 0))
  return Object.fromEntries(places.map(({ name }) => [name, inOrder(value[name], [...names, name], applied)]))
}

function placeOf(names, applied) {
  const child = (value, name) => (isObject(value) && Object.hasOwn(value, name) ? value[name] : undefined)
  let place
  for (const a of applied) {
    const isInside = isAbove({ names }, a), isSet = a.value !== undefined
    if (isAbove(a, { names }) && !(isInside && isSet)) { // It unsets the entry, or replaces a dict around it.
      place = names.slice(a.names.length).reduce(child, a.value) === undefined ? undefined : { epoch: -1 }
    } else if (isInside) {
      if (isSet) place ??= { epoch: a.epoch, key: textOf(a.names.slice(names.length - 1)) }
      const [epoch, key, isAddedAgain] = a.places.get(JSON.stringify(names)) ?? []
      if (place && key !== undefined && (place.epoch >= 0 || isAddedAgain)) place = { epoch, key, isStated: true }
    }
  }
  return place
}

const isAbove = (a, b) => a.names.every((name, i) => name === b.names[i])

// Return the writers that a trust document lists. It is given in Base64, as all messages are.
export function readWriters(fleet, trust) {
  fleetKey = Buffer.from(fleet.fleet_key.replace('_all:', ''), 'base64url')
  root = fleetKey.subarray(0, 32).toString('hex')
  prefix = fleet.prefix
  const [document] = signedBodies('trust', root, `${prefix}/_trust`, trust).sort((a, b) => b.version - a.version)
  return document.writers.map(writer => ({ ...writer, id: idOf(writer.key) })).sort((a, b) => (a.id < b.id ? -1 : 1))
}

// Return the scopes that apply to a worker, the weakest one first (S2).
export function scopesOf({ service, instance, groups }) {
  const names = [...groups.filter(group => group !== instance), instance]
  return ['_all', service, ...names.map(name => `${service}@${name}`)]
}

// Return the settings of a worker that has known these messages since a time. A topic can have several.
export function computeSettings(fleet, messages, knownAt) {
  writers = readWriters(fleet, fleet.trust)
  now = fleet.now
  return scopesOf(fleet).map(scope => settingsOf(scope, messages, knownAt)).reduce(overlay)
}

// Return the recorded workers whose status the broker has lost, and that nobody has forgotten (H12).
export function findVanished(fleet, recorded, messages) {
  fleetKey = Buffer.from(fleet.fleet_key.replace('_all:', ''), 'base64url')
  prefix = fleet.prefix
  function read(service, name) {
    const topic = `${prefix}/${service}/_status/${name}`
    try { return decrypt(topic, Buffer.from(messages[topic], 'base64')) } catch { return '' }
  }
  return recorded.workers.filter(worker => {
    const [service, name] = worker.split('@'), mark = read(service, '_forgotten')
    return !read(service, name) && (!mark || mark === recorded.marks[service])
  })
}

// Return the journals that a manifest lists, but that the messages lack. The settings are incomplete without them (L4).
export function findMissing(fleet, messages) {
  writers = readWriters(fleet, fleet.trust)
  const bodies = (purpose, key, name) => [messages[`${prefix}/${name}`] ?? []].flat()
    .flatMap(payload => signedBodies(purpose, key, `${prefix}/${name}`, payload))
  const size = manifest => new Set(manifest.journals).size
  const listed = writers.filter(({ grants }) => grants.includes('*') || grants.includes('_all')).flatMap(({ id, key }) =>
    bodies('manifest', key, `_all/_manifest/${id}`).filter(({ source }) => hasForm(source, { journals: isListOfTexts }, ['journals']))
      .sort((a, b) => size(a) - size(b) || (a.id < b.id ? -1 : 1)).at(-1)?.journals ?? [])
  const hasGrant = (grants, scope) => grants.some(grant => grant === '*' || [scope, scope.split('@')[0]].includes(grant.split('.')[0]))
  const hasJournal = (scope, { id, key }) => bodies('journal', key, `${scope}/${id}`)
    .some(journal => journal.scope === scope && hasForm(journal.source, JOURNAL, Object.keys(JOURNAL)))
  return scopesOf(fleet).flatMap(scope => writers
    .filter(writer => listed.includes(`${scope}/${writer.id}`) && hasGrant(writer.grants, scope) && !hasJournal(scope, writer))
    .map(({ id }) => `${scope}/${id}`))
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const fleet = JSON.parse(readFileSync(process.argv[2]))
  for (const { name, messages, recorded, known_at = fleet.now } of fleet.cases)
    if (recorded) console.log(JSON.stringify({ name, vanished: findVanished(fleet, recorded, messages) }))
    else console.log(JSON.stringify({ name, settings: computeSettings(fleet, messages, known_at), missing: findMissing(fleet, messages) }))
}
