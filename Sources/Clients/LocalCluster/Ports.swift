import Glibc

package struct Ports: Sendable {
    package static let offsets = 0...30_000

    /// The value is one less than the port of node 1 without an offset.
    package enum Service: Int, CaseIterable, Sendable {
        case amqp = 5_671
        case amqps = 5_660
        case http = 15_671
        case peer = 25_671
        /// Where a node listens while the relay has its peer port.
        case behindRelay = 25_680
        case mqtt = 1_882
        case mqttTLS = 8_882
        case webMQTT = 15_700
        case stomp = 61_612
        case stompTLS = 61_600
        case webSTOMP = 15_710
        case webAMQP = 15_720
        case stream = 5_551
        case streamTLS = 5_540

        /// The base to which a node's number is added. Most raw values leave room for only seven nodes.
        /// The bases for further nodes are 500 apart, so large clusters can collide if their offsets differ by that.
        func base(of node: Int) -> Int {
            guard node > 7 else { return rawValue }
            return switch self {
            // These cannot collide, because each node binds them on its own address.
            case .peer, .behindRelay: rawValue
            case .amqps: 9_500
            case .amqp: 10_000
            case .mqtt: 10_500
            case .mqttTLS: 11_000
            case .webMQTT: 11_500
            case .stomp: 12_000
            case .stompTLS: 12_500
            case .webSTOMP: 13_000
            case .webAMQP: 13_500
            case .stream: 14_000
            case .streamTLS: 14_500
            case .http: 15_000
            }
        }

        /// The last byte of the loopback address on which a node offers the service.
        package func host(of node: Int) -> Int { self == .peer || self == .behindRelay ? node : 1 }
    }

    package let offset: Int

    package init(offset: Int) { self.offset = offset }

    /// STOMP's ports would exceed 65,535 under a large offset, so they wrap around.
    package subscript(service: Service, node: Int) -> Int {
        let port = service.base(of: node) + node + offset
        return port > 65_535 ? port - 30_000 : port
    }

    /// The port of `warren local ui`.
    package var ui: Int { 15_670 + offset }
    /// A port that acts as a lock: listening on it reserves the offset for a cluster that may not be running yet.
    private var lockPort: Int { self[.peer, 0] }

    package var isServing: Bool { LoopbackSocket.isTaken(host: 1, port: self[.http, 1]) }

    private func areFree(nodes: Int) -> Bool {
        !LoopbackSocket.isTaken(host: 1, port: ui)
            && !(1...nodes).contains { node in
                Service.allCases.contains { LoopbackSocket.isTaken(host: $0.host(of: node), port: self[$0, node]) }
            }
    }

    /// Finds an offset whose ports are all free, and lie outside the range that the kernel gives to clients.
    ///
    /// - Parameter keepsLock: no other process chooses the same offset for as long as this one runs.
    package static func findFree(nodes: Int, keepsLock: Bool) -> Ports? {
        for ports in stride(from: 100, through: 3_800, by: 100).map(Ports.init) {
            guard let lockPort = LoopbackSocket.listen(host: 1, port: ports.lockPort) else { continue }
            let areFree = ports.areFree(nodes: nodes)
            if !areFree || !keepsLock { close(lockPort) }
            if areFree { return ports }
        }
        return nil
    }
}
