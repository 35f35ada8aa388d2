import NIOCore
import NIOPosix

/// Runs `body` with a dedicated event loop, and shuts the loop down before returning or throwing.
func withEventLoop<Result: Sendable>(_ body: (any EventLoop) async throws -> Result) async throws -> Result {
    let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    do {
        let result = try await body(group.next())
        try await group.shutdownGracefully()
        return result
    } catch {
        try? await group.shutdownGracefully()
        throw error
    }
}
