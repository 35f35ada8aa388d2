// Publishes numbered messages with MQTT.js in one loop, and prints as JSON what was acknowledged and what came back.
// usage: node mqtt_js_client.js URL USER PROTOCOL_LEVEL QOS COUNT
"use strict";
const mqtt = require("mqtt");

const [url, username] = process.argv.slice(2);
const [protocolVersion, qos, count] = process.argv.slice(4).map(Number);
const options = { username, password: "guest", protocolVersion, reconnectPeriod: 0 };
const report = { acknowledged: 0, received: [], errors: [] };
const subscriber = mqtt.connect(url, options);

function finish() {
    process.stdout.write(JSON.stringify(report), () => process.exit());
    finish = () => {};
}

function watch(client) {
    client.on("error", error => report.errors.push(error.message));
    client.on("disconnect", packet => report.errors.push(`DISCONNECT ${packet.reasonCode}`));
    client.on("close", () => finish());
}

function finishIfComplete() {
    if (report.acknowledged === count && report.received.length >= count) finish();
}

function publish() {
    const publisher = mqtt.connect(url, options);
    watch(publisher);
    publisher.on("connect", () => {
        for (let number = 0; number < count; number++) {
            publisher.publish("js/numbers", String(number), { qos }, error => {
                if (error) report.errors.push(error.message);
                report.acknowledged++;
                finishIfComplete();
            });
        }
    });
}

watch(subscriber);
subscriber.on("connect", () => subscriber.subscribe("js/#", { qos }, publish));
subscriber.on("message", (_topic, payload) => {
    report.received.push(Number(payload));
    finishIfComplete();
});
