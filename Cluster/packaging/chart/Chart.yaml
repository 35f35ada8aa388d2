apiVersion: v2
name: warren
description: A cluster of Warren, a RabbitMQ-compatible message broker
type: application
version: 0.4.0
# The default tag of the image. It equals the version in Sources/Base/CRelease/release.c.
appVersion: "0.6.0"
