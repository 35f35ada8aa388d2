import Gateway
import Primitives

/// The byte pipe between a simulated client and a broker's protocol adapter. It knows no protocol.
///
/// The broker receives the client's bytes at once, unless it has paused reading or its loop is stalled. The client
/// receives the broker's bytes after a delay.
final class SimulatedSocket: ConnectionTransport {
    unowned let process: SimulatedProcess
    private unowned let loop: GatewayLoop
    private let executor: SimulatedLoop
    private var adapter: (any ProtocolAdapter)?
    /// The bytes that the client has written and the broker has not read. An AMQP 0-9-1 client writes whole frames.
    var output = ByteWriter()
    private var unsent: [UInt8] = []
    private var input = ByteWriter()
    private var isBrokerReading = true
    private var isReadScheduled = false
    private let readDelay: Interval

    /// Receives everything that the broker has written since the last call.
    var onRead: (UnsafeRawBufferPointer) -> Void = { _ in }
    /// Called when the broker closes the socket. What it wrote before may not have been read yet.
    var onClose: () -> Void = {}

    /// The number of unread bytes at which the broker is told to stop writing.
    private static let writeHighWater = 1 << 10

    init(_ process: SimulatedProcess, readDelay: Interval) {
        self.process = process
        let chosenLoop = process.broker.anyLoop()
        loop = chosenLoop.gateway
        executor = chosenLoop.executor
        self.readDelay = readDelay
    }

    var isConnected: Bool { adapter != nil }
    /// Whether the client has written bytes that the broker does not read.
    var isBlocked: Bool { !isBrokerReading && !output.isEmpty }
    var hasReadAll: Bool { input.isEmpty }

    // MARK: The client's end

    /// - Returns: nil if the broker accepts no more clients.
    @discardableResult func connect<Adapter: ProtocolAdapter>(to kind: Adapter.Type, port: Int) -> Adapter? {
        let endpoints = ConnectionEndpoints(
            peerHost: "127.0.0.1", peerPort: 40_000, host: "127.0.0.1", port: port, origin: .loopback)
        let acceptedAdapter = loop.accept(kind, transport: self, endpoints: endpoints)
        adapter = acceptedAdapter
        return acceptedAdapter
    }

    func disconnect() {
        guard let adapter else { return }
        // A process that has ended releases its connections at once.
        if process.isAlive { executor.run(adapter.disconnected) } else { adapter.disconnected() }
        self.adapter = nil
    }

    /// Passes on some of the bytes now, and the rest a moment later.
    ///
    /// - Parameter random: returns a number below its argument.
    func sendInChunks(_ bytes: [UInt8], random: @escaping (UInt64) -> UInt64) {
        let isTransmitting = !unsent.isEmpty
        unsent += bytes
        if !isTransmitting && !unsent.isEmpty { transmit(random) }
    }

    private func transmit(_ random: @escaping (UInt64) -> UInt64) {
        let count = random(2) == 0 ? unsent.count : 1 + Int(random(UInt64(unsent.count)))
        output.write(Array(unsent[..<count]))
        unsent.removeFirst(count)
        if !unsent.isEmpty {
            process.loop(after: .microseconds(random(300))) { [weak self] in self?.transmit(random) }
        }
        flush()
    }

    func flush() {
        guard isBrokerReading, let adapter, !output.isEmpty else { return }
        guard executor.isRunning else { return executor.run { [weak self] in self?.flush() } }
        let bytes = output.take()
        process.broker.resources.noteRead(of: bytes.count)
        let consumedCount = bytes.withUnsafeBytes { adapter.receive($0) }
        if consumedCount != bytes.count {
            process.simulation.fail("frames", "\(process.node) did not consume a complete frame")
        }
        process.setNeedsFlush()
    }

    /// Reads all that the broker has written. Bytes that have left a process arrive even if it has died since.
    func read() {
        isReadScheduled = false
        let wasWritable = isWritable
        let bytes = input.take()
        bytes.withUnsafeBytes { onRead($0) }
        if !wasWritable { executor.run { [weak self] in self?.adapter?.becameWritable() } }
    }

    private func scheduleRead() {
        guard !isReadScheduled else { return }
        isReadScheduled = true
        // In the final phase every message has to get through, even with a prefetch limit of one.
        let delay = process.simulation.isDraining ? min(readDelay, .milliseconds(1)) : readDelay
        process.loop(after: delay) { [weak self] in self?.read() }
    }

    // MARK: ConnectionTransport

    func write(_ bytes: UnsafeRawBufferPointer) {
        input.write(bytes)
        scheduleRead()
    }

    var waitingBytes: Int { input.count }
    var isWritable: Bool { input.count < SimulatedSocket.writeHighWater }

    func setReading(_ isOn: Bool) {
        isBrokerReading = isOn
        guard isOn else { return }
        process.loop(after: .microseconds(10)) { [weak self] in self?.flush() }
    }

    func close() {
        guard let adapter else { return }
        self.adapter = nil
        executor.schedule(after: .zero, adapter.disconnected)
        onClose()
    }
}
