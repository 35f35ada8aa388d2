package import Primitives

/// Messages for one client that exist only in this node's memory, and that its adapter may drop.
package protocol VolatileBacklog: AnyObject {
    var volatileBytes: Int { get }
    /// Drops the messages, or closes the connection if the client must not miss them unnoticed.
    func shed()
}

/// One event loop's view of the bytes that the node holds for its clients, in all protocols: unread output, messages
/// that wait for credit or for an acknowledgement, and input that waits behind a publish.
///
/// Above half of the budget, each connection may buffer less. Above the budget, deliveries to slow clients are
/// requeued, and the largest volatile backlogs are dropped. A client is disconnected because of its buffered output
/// only during a memory alarm.
package final class ClientBudget {
    private let memory: ClientMemory
    private let limit: Int
    private let loops: Int
    private var chargedConnections: [UInt64: GatewayConnection] = [:]
    /// The newest shared body of each fingerprint. A body removes itself when its last receiver has it.
    private var bodies: [SharedBody.Fingerprint: Unmanaged<SharedBody>] = [:]
    /// The bytes charged since `shedIfExhausted` last examined the backlogs.
    private var bytesSinceLastShed = 0
    /// The bytes that dropping all volatile backlogs would free.
    package var volatileBytes = 0

    init(_ memory: ClientMemory, _ configuration: BrokerConfiguration) {
        self.memory = memory
        limit = configuration.resourceLimits.clients
        loops = max(1, configuration.eventLoops)
    }

    /// The bytes that are charged on all loops of the node.
    package var heldBytes: Int { memory.heldBytes }
    package var isUnderPressure: Bool { memory.heldBytes > limit / 2 }
    package var isExhausted: Bool { memory.heldBytes > limit }

    fileprivate func charge(_ change: Int) {
        memory.addHeldBytes(change)
        bytesSinceLastShed += max(0, change)
    }

    func charge(_ connection: GatewayConnection, from old: Int, to new: Int) {
        charge(new - old)
        if (old == 0) != (new == 0) { chargedConnections[connection.id] = new == 0 ? nil : connection }
    }

    /// Returns one copy of a body for all receivers that wait for the same bytes.
    ///
    /// - Parameter owner: the memory of `bytes`, if it may be kept instead of a copy.
    func share(_ bytes: UnsafeRawBufferPointer, owner: Bytes?) -> SharedBody {
        let fingerprint = SharedBody.Fingerprint(bytes)
        if let existing = bodies[fingerprint]?.takeUnretainedValue(), existing.equals(bytes) { return existing }
        let retainedBytes = owner.flatMap { $0.heldByteCount <= 2 * $0.count ? $0 : nil } ?? Bytes(copying: bytes)
        let body = SharedBody(retainedBytes, fingerprint, self)
        bodies[fingerprint] = .passUnretained(body)
        return body
    }

    package func share(_ bytes: Bytes) -> SharedBody { bytes.withUnsafeBytes { share($0, owner: bytes) } }

    fileprivate func remove(_ body: SharedBody) {
        charge(-body.bytes.count)
        guard bodies[body.fingerprint]?.toOpaque() == Unmanaged.passUnretained(body).toOpaque() else { return }
        bodies[body.fingerprint] = nil
    }

    /// Recomputes the charges. This runs periodically, because a socket does not report partial writes.
    func recount() {
        for connection in chargedConnections.values.sorted(by: { $0.id < $1.id }) { connection.output.updateCharge() }
    }

    /// Drops the largest volatile backlogs, if the budget is exhausted and they use over half of this loop's quota.
    func shedIfExhausted() {
        guard bytesSinceLastShed > limit / 64, isExhausted, volatileBytes > limit / 2 / loops else { return }
        bytesSinceLastShed = 0
        let backlogs = chargedConnections.values.compactMap { connection in
            connection.output.backlog.map { (size: $0.volatileBytes, id: connection.id, backlog: $0) }
        }
        for largest in backlogs.sorted(by: { ($0.size, $0.id) > ($1.size, $1.id) }) {
            guard volatileBytes > limit / 2 / loops, memory.heldBytes > limit / 4 * 3 else { return }
            largest.backlog.shed()
        }
    }
}

/// Bytes that several receivers wait for. They are charged once, for as long as this object exists.
package final class SharedBody {
    /// A cheap hash that distinguishes most bodies without reading all of their bytes.
    fileprivate struct Fingerprint: Hashable {
        private static let sampleSize = 256
        private let count: Int
        private var checksum: UInt32 = 0

        init(_ bytes: UnsafeRawBufferPointer) {
            count = bytes.count
            for start in [0, count / 2, max(0, count - Fingerprint.sampleSize)] {
                let sample = bytes[start...].prefix(Fingerprint.sampleSize)
                checksum = CRC32C.checksum(UnsafeRawBufferPointer(rebasing: sample), seed: checksum)
            }
        }
    }

    package let bytes: Bytes
    fileprivate let fingerprint: Fingerprint
    private let budget: ClientBudget
    package var volatileUses = 0 {
        didSet { budget.volatileBytes += bytes.count * (volatileUses.signum() - oldValue.signum()) }
    }

    fileprivate init(_ bytes: Bytes, _ fingerprint: Fingerprint, _ budget: ClientBudget) {
        self.bytes = bytes
        self.fingerprint = fingerprint
        self.budget = budget
        budget.charge(bytes.count)
    }

    deinit { budget.remove(self) }

    fileprivate func equals(_ other: UnsafeRawBufferPointer) -> Bool {
        bytes.withUnsafeBytes { ownBytes in
            guard ownBytes.baseAddress != other.baseAddress else { return true }
            let words = ownBytes.count / 8
            var difference: UInt64 = 0
            for index in 0..<words {
                difference |=
                    ownBytes.loadUnaligned(fromByteOffset: index &* 8, as: UInt64.self)
                    ^ other.loadUnaligned(fromByteOffset: index &* 8, as: UInt64.self)
            }
            return difference == 0 && ownBytes[(words * 8)...].elementsEqual(other[(words * 8)...])
        }
    }
}
