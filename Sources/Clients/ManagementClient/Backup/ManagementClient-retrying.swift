extension ManagementClient {
    /// How long a queue may give nothing to a backup, or take nothing from it.
    static let retryTimeout = Duration.seconds(60)
    static let pause = Duration.milliseconds(200)

    /// Repeats a request, at the next node, while the answer is that it cannot be done now.
    nonisolated func retrying<Answer>(_ ask: () async throws -> Answer) async throws -> Answer {
        let deadline = ContinuousClock.now + ManagementClient.retryTimeout
        while true {
            do {
                return try await ask()
            } catch let failure as ManagementFailure {
                guard case .refused(status: 503, _) = failure, ContinuousClock.now < deadline else { throw failure }
                await passOver()
            }
            try await Task.sleep(for: ManagementClient.pause)
        }
    }
}
