/// Query parameters that Warren adds to RabbitMQ's API.
package enum Queries {
    /// The response must reflect the cluster's latest metadata, and not the node's possibly stale copy.
    package static let current = "current=true"
    package static let skipUnsupported = "skip-unsupported"
    /// Samples cover only the times that the metrics history has recorded, without leading zeros.
    package static let recordedSamples = "recorded_samples"
}
