// The settings that policies and arguments can make, with what they mean. Others can be typed in.

/** @typedef {import("./pairs.js").Known} Known */

/** @type {Known} */
const deliveryLimits = {
  "group-concurrency": ["Maximum messages of one group in progress; 1 keeps their order, -1 for unlimited", "number"],
  "group-max-length": ["Maximum number of ready messages of one group", "number"],
  "group-delivery-rate": ["Maximum deliveries of one group per interval", "number"],
  "delivery-rate": ["Maximum deliveries per interval, over all consumers", "number"],
  "delivery-rate-interval": ["Interval of the delivery rates in milliseconds; 1000 by default", "number"],
  "delivery-burst": ["Deliveries that an idle queue with a rate may make at once", "number"],
  "max-unacknowledged": ["Maximum unacknowledged messages, over all consumers", "number"],
}

/** @type {Known} */
const ofQueues = {
  "max-length": ["Maximum number of ready messages", "number"],
  "max-length-bytes": ["Maximum total body size of ready messages, in bytes", "number"],
  overflow: ["Whether a full queue drops its oldest message or rejects new ones",
    ["drop-head", "reject-publish", "reject-publish-dlx"]],
  "message-ttl": ["Milliseconds after which a message expires", "number"],
  expires: ["Milliseconds without use after which the queue is deleted", "number"],
  "dead-letter-exchange": ["Exchange that receives expired, rejected and dropped messages", "text"],
  "dead-letter-routing-key": ["Routing key for dead-lettered messages", "text"],
  "dead-letter-strategy": ["Delivery guarantee for dead-lettered messages", ["at-most-once", "at-least-once"]],
  "delivery-limit": ["Maximum failed deliveries per message; -1 for unlimited", "number"],
  "delivery-limit-action": ["Action at the delivery limit without a dead-letter exchange", ["park", "drop"]],
  "consumer-timeout": ["Acknowledgement timeout in milliseconds", "number"],
  "delayed-retry-type": ["Which requeued messages are delayed before redelivery",
    ["all", "failed", "returned", "disabled"]],
  "delayed-retry-min": ["Initial retry delay in milliseconds", "number"],
  "delayed-retry-max": ["Maximum retry delay in milliseconds", "number"],
  "delayed-retry-multiplier": ["Factor by which each failure lengthens the retry delay", "number"],
  "delayed-retry-jitter": ["Percentage by which a retry delay may be shortened at random", "number"],
  "queue-leader-locator": ["How the leader of a new queue is chosen", ["client-local", "balanced"]],
  "group-by": ["Key of a message's group: routing-key, header:NAME or property:NAME", "text"],
  ...deliveryLimits,
  "message-deduplication": ["Keep at most one waiting message for each key", "boolean"],
  "deduplication-header": ["Header that holds the key; x-deduplication-header by default", "text"],
  "deduplication-action": ["Whether a duplicate is dropped or replaces the waiting message", ["drop", "replace"]],
  "cache-ttl": ["Milliseconds for which a key is remembered after its message was stored", "number"],
  "cache-size": ["Maximum number of keys; 1,000,000 by default", "number"],
}

/** @type {Known} */
const ofStreams = {
  "max-age": ["How long a stream keeps its messages, such as 12h or 7D", "text"],
  "stream-max-segment-size-bytes": ["Maximum size of a stream's files, in bytes", "number"],
}

/** @type {Known} */
const ofExchanges = { "alternate-exchange": ["Exchange that receives unroutable messages", "text"] }

/** @type {Known} */
export const policySettings = {
  ...ofQueues, "target-group-size": ["Target number of replicas", "number"], ...ofStreams, ...ofExchanges,
  "history-max-age": ["How long a quorum queue keeps acknowledged messages for replay, such as 12h or 7D", "text"],
  "history-max-bytes": ["How many bytes of acknowledged messages a quorum queue keeps for replay", "number"],
  "federation-upstream": ["Upstream to federate from", "text"],
  "federation-upstream-set": ["Set of upstreams to federate from; all for every upstream", "text"],
}

/** @type {Known} */
export const operatorSettings = Object.fromEntries([
  "max-length", "max-length-bytes", "overflow", "message-ttl", "expires", "delivery-limit", "delayed-retry-type",
  "delayed-retry-min", "delayed-retry-max", "delayed-retry-multiplier", "delayed-retry-jitter", "target-group-size",
  ...Object.keys(deliveryLimits),
].map(name => [name, policySettings[name]]))

/** @type {Known} */
export const queueArguments = {
  ...Object.fromEntries(Object.entries({ ...ofQueues, ...ofStreams }).map(([name, meaning]) => ["x-" + name, meaning])),
  "x-single-active-consumer": ["Deliver to only one consumer at a time", "boolean"],
  "x-max-priority": ["Highest priority that a classic queue supports", "number"],
  "x-quorum-initial-group-size": ["Initial number of replicas", "number"],
}

/** @type {Known} */
export const exchangeArguments = {
  ...ofExchanges,
  "x-delayed-type": ["Routing type of an x-delayed-message exchange", ["direct", "fanout", "topic", "headers"]],
  "x-delayed-keep-returned": ["Keep a returned message for queues that are bound later; true by default", "boolean"],
}
