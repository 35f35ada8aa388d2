// The form that publishes a message, with all its properties.

import { path, post } from "./api.js"
import { h } from "./dom.js"
import { check, field, form } from "./forms.js"
import { pairs } from "./pairs.js"

/** @type {import("./pairs.js").Known} */
const properties = {
  content_type: ["MIME type, such as application/json", "text"],
  content_encoding: ["Encoding, such as gzip", "text"],
  priority: ["0 to 255; higher priorities are delivered first", "number"],
  expiration: ["Per-message TTL in milliseconds", "text"], message_id: ["The message's identifier", "text"],
  correlation_id: ["The request that this message answers", "text"],
  reply_to: ["The queue for the reply", "text"],
  timestamp: ["Seconds since 1970", "number"], type: ["Application-defined message type", "text"],
  user_id: ["Must be the logged-in user", "text"], app_id: ["The publishing application", "text"],
  cluster_id: ["Not used by the broker", "text"],
}

/** @param {string} vhost @param {string} exchange @param {string} [key] where the routing key is no choice */
export const publishForm = (vhost, exchange, key) => form("Publish", "Publish", [
  key == null && field("Routing key", "key"),
  h("label", { class: "wide" }, "Body", h("textarea", { name: "payload", rows: 3 })),
  check("Persistent", "persistent", true), check("The body is base64", "base64"),
  pairs("Headers", "headers"), pairs("Properties", "properties", properties),
], async values => {
  const { routed } = await post(`exchanges/${path(vhost, exchange)}/publish`, {
    routing_key: key ?? values.key, payload: values.base64 ? values.payload.replace(/\s/g, "") : values.payload,
    payload_encoding: values.base64 ? "base64" : "string",
    properties: {
      delivery_mode: values.persistent ? 2 : 1, ...values.properties,
      ...Object.keys(values.headers).length && { headers: values.headers },
    },
  })
  if (!routed) throw new Error("The message was published, but not routed to any queue: no binding matches.")
  return "The message was published."
}, { keeps: true })
