// The settings that policies and arguments can make, with what they mean. Others can be typed in.

/** @typedef {import("./pairs.js").Known} Known */

/** @type {Known} */
const ofQueues = {
  "max-length": ["Messages that may be ready", "number"],
  "max-length-bytes": ["Bytes of bodies that may be ready", "number"],
  overflow: ["What happens at the limit: the oldest is dropped, or the newest refused",
    ["drop-head", "reject-publish", "reject-publish-dlx"]],
  "message-ttl": ["Milliseconds after which a message expires", "number"],
  expires: ["Milliseconds without use after which the queue is deleted", "number"],
  "dead-letter-exchange": ["Where messages go that expire, are rejected or are dropped", "text"],
  "dead-letter-routing-key": ["The routing key that they get", "text"],
  "dead-letter-strategy": ["Whether they are kept until another queue has them", ["at-most-once", "at-least-once"]],
  "delivery-limit": ["Failed deliveries that a message may have; -1 for any number", "number"],
  "delivery-limit-action": ["What becomes of it then, without a dead letter exchange", ["park", "drop"]],
  "consumer-timeout": ["Milliseconds that a consumer has to acknowledge", "number"],
  "delayed-retry-type": ["Which messages wait before they are delivered again",
    ["all", "failed", "returned", "disabled"]],
  "delayed-retry-min": ["Milliseconds that they wait at first", "number"],
  "delayed-retry-max": ["Milliseconds that they wait at most", "number"],
  "queue-leader-locator": ["Which node leads a new queue", ["client-local", "balanced"]],
}

/** @type {Known} */
const ofExchanges = { "alternate-exchange": ["Where messages go that no binding matches", "text"] }

/** @type {Known} */
export const policySettings = {
  ...ofQueues, "target-group-size": ["Nodes that are to have a copy of the queue", "number"], ...ofExchanges,
}

/** @type {Known} */
export const operatorSettings = Object.fromEntries([
  "max-length", "max-length-bytes", "overflow", "message-ttl", "expires", "delivery-limit", "delayed-retry-type",
  "delayed-retry-min", "delayed-retry-max", "target-group-size",
].map(name => [name, policySettings[name]]))

/** @type {Known} */
export const queueArguments = {
  ...Object.fromEntries(Object.entries(ofQueues).map(([name, meaning]) => ["x-" + name, meaning])),
  "x-single-active-consumer": ["Whether one consumer at a time gets the messages", "boolean"],
  "x-max-priority": ["The highest priority that a classic queue tells apart", "number"],
  "x-quorum-initial-group-size": ["Nodes that have a copy at first", "number"],
}

/** @type {Known} */
export const exchangeArguments = {
  ...ofExchanges,
  "x-delayed-type": ["How an exchange of type x-delayed-message routes", ["direct", "fanout", "topic", "headers"]],
}
