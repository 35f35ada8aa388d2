// Findings for streams. Reading removes no messages, so a stream's backlog is its consumers' lag, not its length.
extension QueueDiagnosisInput {
    /// A consumer is behind if it lags by at least this many messages and by `minLagSeconds` of publishing.
    private static let minLag: UInt64 = 100
    private static let minLagSeconds = 5.0

    /// Consumers that are far from the end of a stream.
    func lagFindings(among lags: [UInt64]) -> [Finding] {
        let excessiveLags = lags.filter { $0 >= Self.minLag && Double($0) >= rates.published * Self.minLagSeconds }
        guard let maxLag = excessiveLags.max() else { return [] }
        let subject =
            excessiveLags.count == lags.count
            ? Words.count(excessiveLags.count, "consumer", "consumers")
            : "\(excessiveLags.count) of \(lags.count) consumers"
        let lag = "\(excessiveLags.count == 1 ? "is" : "are up to") \(Words.number(maxLag)) messages"
        let rateClause = rates.published > 0 ? ", which receives \(Words.rate(rates.published))" : ""
        return [Finding(.consumerLag, "\(subject) \(lag) behind the end of the stream\(rateClause)")]
    }

    /// Replicas of a stream, or of a queue's message history, that have lost messages.
    var incompleteReplicaFindings: [Finding] {
        incompleteReplicas.sorted { $0.key < $1.key }.map { node, count in
            let messages = Words.count(count, "message", "messages") + (consumerLags == nil ? " of the history" : "")
            return Finding(
                .incompleteReplica, "The replica on \(node) lacks \(messages) and is asking the other replicas for them"
            )
        }
    }

    /// Describes a stream that has no problem.
    func healthyStreamSummary(lags: [UInt64]) -> String {
        let rateClause = rates.published > 0 ? " and receives \(Words.rate(rates.published))" : ""
        let state =
            "The stream holds \(Words.count(ready, "message", "messages"))\(rateClause)"
            + (retention.isEmpty ? "" : ". Retention removes messages " + retention.joined(separator: " and "))
        guard let maxLag = lags.max() else { return state }
        return "\(state). \(Words.count(lags.count, "consumer is", "consumers are")) keeping up"
            + (maxLag == 0 ? "" : ", with a lag of at most \(Words.count(maxLag, "message", "messages"))")
    }
}
