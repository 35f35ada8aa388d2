import HTTPTypes
import Hummingbird
import LocalCluster
import ManagementFormat

/// A valid body of `POST /action`.
enum UIAction: Sendable {
    case kill(ClusterNode)
    case stop(ClusterNode)
    case pause(ClusterNode)
    case resume(ClusterNode)
    case restart(ClusterNode)
    case cut(ClusterNode, ClusterNode)
    case reconnect(ClusterNode, ClusterNode)
    /// `publish` is the number of unconfirmed messages to append to the node's log. If it is not 0, the node must lead.
    case isolate(ClusterNode, publish: Int)
    case delay(milliseconds: UInt32)
    case heal
    case load(isOn: Bool)
    /// The load publishes nothing more, and keeps its messages in the queue.
    case pauseLoad

    init(_ bytes: [UInt8], members: [ClusterNode]) throws {
        func invalid(_ reason: String) -> HTTPError { HTTPError(.badRequest, message: reason) }
        guard let body = try? JSONText.value(inBytes: bytes) else { throw invalid("the body is not JSON") }
        func node(_ key: String = "node") throws -> ClusterNode {
            if let node = members.first(where: { $0.name == body[key]?.string }) { return node }
            throw invalid("'\(key)' must be one of \(members.map(\.name).joined(separator: ", "))")
        }
        func otherNode() throws -> ClusterNode {
            guard body["a"] != body["b"] else { throw invalid("'a' and 'b' must be different nodes") }
            return try node("b")
        }
        func number(_ key: String, upTo limit: Int64) throws -> Int {
            if let number = body[key]?.integer, (0...limit).contains(number) { return Int(number) }
            throw invalid("'\(key)' must be a whole number from 0 to \(limit)")
        }
        switch body["action"]?.string {
        case "kill": self = try .kill(node())
        case "stop": self = try .stop(node())
        case "pause": self = try .pause(node())
        case "resume": self = try .resume(node())
        case "restart": self = try .restart(node())
        case "cut": self = try .cut(node("a"), otherNode())
        case "reconnect": self = try .reconnect(node("a"), otherNode())
        case "isolate": self = try .isolate(node(), publish: body["publish"] == nil ? 0 : number("publish", upTo: 16))
        case "delay": self = try .delay(milliseconds: UInt32(number("milliseconds", upTo: 60_000)))
        case "heal": self = .heal
        case "load":
            guard let isOn = body["on"]?.bool else { throw invalid("'on' must be true or false") }
            self = .load(isOn: isOn)
        case "pause-load": self = .pauseLoad
        default: throw invalid("'action' is missing or unknown")
        }
    }
}
