import AMQP
import Messages
package import NodeTypes
import Primitives
package import Topology

/// The message tracing state of one event loop. Two global parameters control it. `trace_every` traces one in N
/// publishes, in addition to those with an `x-trace` header. `trace_vhosts` lists the virtual hosts whose messages are
/// copied to their `amq.rabbitmq.trace` exchange.
package struct Tracing {
    package var journal = TraceJournal()
    /// One in `interval` publishes is traced; 0 disables sampling.
    private(set) var interval: UInt64 = 0
    private var publishesSinceSample: UInt64 = 0
    private var firehoseHosts: Set<Bytes> = []
    package private(set) var isFirehoseOn = false

    mutating func reloadParameters(_ topology: Topology) {
        if case .int(let number)? = topology.parameter(Topology.traceIntervalParameter)?.value {
            interval = UInt64(clamping: number)
        } else {
            interval = 0
        }
        firehoseHosts = topology.firehoseVirtualHosts
        isFirehoseOn = !firehoseHosts.isEmpty
    }

    func isFirehoseOn(_ vhost: String) -> Bool { isFirehoseOn && firehoseHosts.contains(Bytes(vhost)) }

    mutating func isDue() -> Bool {
        publishesSinceSample += 1
        guard publishesSinceSample >= interval else { return false }
        publishesSinceSample = 0
        return true
    }
}

extension Topology {
    /// The parameter for the sampling interval: one in this many publishes is traced.
    package static let traceIntervalParameter = "trace_every"
    /// The parameter that names the virtual hosts whose messages are copied to `amq.rabbitmq.trace`.
    package static let copiedVirtualHostsParameter = "trace_vhosts"
    package static let protectedVirtualHostsParameter = "protected_vhosts"

    fileprivate var firehoseVirtualHosts: Set<Bytes> {
        guard case .list(let names)? = parameter(Topology.copiedVirtualHostsParameter)?.value else { return [] }
        return Set(names.compactMap { if case .string(let name) = $0 { Bytes(name) } else { nil } })
    }
}

extension GlobalParameter {
    /// The validation error; nil if the value is valid or the broker does not interpret this parameter.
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
    package var trace: String? { header("x-trace")?.traceName }
}
