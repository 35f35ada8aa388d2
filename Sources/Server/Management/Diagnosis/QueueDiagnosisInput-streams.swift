// Findings for streams. Reading removes no messages, so a stream's backlog is its consumers' lag, not its length.
extension QueueDiagnosisInput {
    /// A consumer is behind if it lags by at least this many messages and by `minLagSeconds` of publishing.
    private static let minLag: UInt64 = 100
    private static let minLagSeconds = 5.0

    /// Consumers that are far from the end of a stream.
    func laggards(among lags: [UInt64]) -> [Finding] {
        let behind = lags.filter { $0 >= Self.minLag && Double($0) >= rates.published * Self.minLagSeconds }
        guard let worst = behind.max() else { return [] }
        let who =
            behind.count == lags.count
            ? Words.count(behind.count, "consumer", "consumers") : "\(behind.count) of \(lags.count) consumers"
        let lag = "\(behind.count == 1 ? "is" : "are up to") \(Words.number(worst)) messages"
        let flow = rates.published > 0 ? ", which receives \(Words.rate(rates.published))" : ""
        return [Finding(.consumerLag, "\(who) \(lag) behind the end of the stream\(flow)")]
    }

    /// Replicas of a stream, or of a queue's message history, that have lost messages.
    var repairs: [Finding] {
        incompleteReplicas.sorted { $0.key < $1.key }.map { node, count in
            let messages = Words.count(count, "message", "messages") + (consumerLags == nil ? " of the history" : "")
            return Finding(
                .incompleteReplica, "The replica on \(node) lacks \(messages) and is asking the other replicas for them"
            )
        }
    }

    /// Describes a stream that has no problem.
    func healthyStreamSummary(lags: [UInt64]) -> String {
        let flow = rates.published > 0 ? " and receives \(Words.rate(rates.published))" : ""
        let state =
            "The stream holds \(Words.count(ready, "message", "messages"))\(flow)"
            + (retention.isEmpty ? "" : ". Retention removes messages " + retention.joined(separator: " and "))
        guard let worst = lags.max() else { return state }
        return "\(state). \(Words.count(lags.count, "consumer is", "consumers are")) keeping up"
            + (worst == 0 ? "" : ", with a lag of at most \(Words.count(worst, "message", "messages"))")
    }
}
