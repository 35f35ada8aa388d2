import AMQP
import Messages
import Primitives
package import Replication
package import Topology

/// What operators want to see of the messages that pass an event loop. Two parameters of the cluster say so:
/// `trace_every` has one in so many publishes traced, besides those with a header `x-trace`, and `trace_vhosts` names
/// the virtual hosts whose messages are copied to their exchange `amq.rabbitmq.trace`.
package struct Tracing {
    /// What was lately seen here of traced messages.
    package internal(set) var journal = TraceJournal()
    /// One in so many publishes; 0 for none.
    private(set) var interval: UInt64 = 0
    private var passed: UInt64 = 0
    private var copiedHosts: Set<Bytes> = []
    /// Whether messages of any virtual host are copied.
    package private(set) var isCopying = false

    /// Takes the parameters as they are now.
    mutating func follow(_ topology: Topology) {
        if case .int(let number)? = topology.parameter(Topology.traceIntervalParameter)?.value {
            interval = UInt64(clamping: number)
        } else {
            interval = 0
        }
        copiedHosts = topology.copiedVirtualHosts
        isCopying = !copiedHosts.isEmpty
    }

    func isCopying(_ vhost: String) -> Bool { isCopying && copiedHosts.contains(Bytes(vhost)) }

    /// Whether the turn of the present publish has come.
    mutating func isDue() -> Bool {
        passed += 1
        guard passed >= interval else { return false }
        passed = 0
        return true
    }
}

extension Topology {
    /// The parameter that says how many messages make one that is traced.
    package static let traceIntervalParameter = "trace_every"
    /// The parameter that names the virtual hosts whose messages are copied to `amq.rabbitmq.trace`.
    package static let copiedVirtualHostsParameter = "trace_vhosts"
    /// The parameter that names the virtual hosts that are not to be deleted.
    package static let protectedVirtualHostsParameter = "protected_vhosts"

    /// The virtual hosts whose messages are copied to `amq.rabbitmq.trace`.
    fileprivate var copiedVirtualHosts: Set<Bytes> {
        guard case .list(let names)? = parameter(Topology.copiedVirtualHostsParameter)?.value else { return [] }
        return Set(names.compactMap { if case .string(let name) = $0 { Bytes(name) } else { nil } })
    }
}

extension GlobalParameter {
    /// Why the cluster cannot do what the parameter says; nil when it can, and for those that are not its own.
    package var problem: String? {
        switch name {
        case Topology.clusterNameParameter:
            if case .string(let text) = value, (1...255).contains(text.utf8.count) { return nil }
            return "\(name) must be a string of 1 to 255 bytes"
        case Topology.traceIntervalParameter:
            if case .int(let number) = value, number >= 0 { return nil }
            return "\(name) must be an integer, 0 or greater"
        case Topology.copiedVirtualHostsParameter, Topology.protectedVirtualHostsParameter:
            if case .list(let names) = value, names.allSatisfy({ if case .string = $0 { true } else { false } }) {
                return nil
            }
            return "\(name) must be a list of names"
        default: return nil
        }
    }
}

extension HeaderValue {
    /// The name of a trace: a number, or the first bytes of a string.
    var traceName: String? {
        let name: String
        switch decoded {
        case .string(let text)?: name = text.clipped(toBytes: TraceRecord.nameLimit)
        case .float(let number)?: name = "\(number)"
        case .double(let number)?: name = "\(number)"
        case let value?: name = value.integer.map { String($0) } ?? ""
        case nil: return nil
        }
        return name.isEmpty ? nil : name
    }
}

extension MessageView {
    /// The trace name in the header `x-trace`; nil without one.
    var trace: String? { header("x-trace")?.traceName }
}
