/// Parameters of requests that RabbitMQ's API does not have.
package enum Queries {
    /// The answer goes by the cluster's metadata, and not by those that the node has heard of.
    package static let current = "current=true"
    /// Whether an import leaves out what cannot be taken.
    package static let skipping = "skip-unsupported"
    /// With `true`, samples are given only for times that the history has recorded, without zeros before them.
    package static let recordedSamples = "recorded_samples"
}
