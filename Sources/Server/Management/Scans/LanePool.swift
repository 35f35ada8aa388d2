/// Limits the concurrency of expensive requests, by running each in the least loaded of a few `ScanLane`s.
actor LanePool {
    private let lanes: [ScanLane]
    private var loads: [Int]

    init(count: Int, waitLimit: Duration) {
        lanes = (0..<count).map { _ in ScanLane(waitLimit: waitLimit) }
        loads = Array(repeating: 0, count: count)
    }

    /// - Throws: 503 if the earlier requests took too long.
    nonisolated func run<Value>(_ body: () async throws -> Value) async throws -> Value {
        let lane = await enter()
        do {
            let value = try await lanes[lane].run(body)
            await leave(lane)
            return value
        } catch {
            await leave(lane)
            throw error
        }
    }

    private func enter() -> Int {
        let lane = loads.indices.min { loads[$0] < loads[$1] } ?? 0
        loads[lane] += 1
        return lane
    }

    private func leave(_ lane: Int) { loads[lane] -= 1 }
}
