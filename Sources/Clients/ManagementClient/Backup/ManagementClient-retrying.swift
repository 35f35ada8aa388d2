extension ManagementClient {
    /// How long a backup or restore retries a queue that makes no progress.
    static let retryTimeout = Duration.seconds(60)
    static let retryDelay = Duration.milliseconds(200)

    /// Retries a request on the next node while it fails with a transient error.
    nonisolated func retrying<Answer>(_ request: () async throws -> Answer) async throws -> Answer {
        let deadline = ContinuousClock.now + ManagementClient.retryTimeout
        while true {
            do {
                return try await request()
            } catch let failure as ManagementFailure {
                guard case .refused(status: 503, _) = failure, ContinuousClock.now < deadline else { throw failure }
                await preferNextNode()
            }
            try await Task.sleep(for: ManagementClient.retryDelay)
        }
    }
}
