import Links
import Topology

extension FuzzTarget {
    /// The definition of a shovel as lines of `key value`. Each value is also parsed as a URI.
    static let link = FuzzTarget(name: "link", maximumLength: 1_024, seeds: LinkInput.seeds) { input in
        let fields = input.split(separator: UInt8(ascii: "\n")).map { line in
            let key = line.prefix { $0 != UInt8(ascii: " ") }
            let value = String(decoding: line.dropFirst(key.count + 1), as: UTF8.self)
            LinkInput.checkURI(value)
            return (String(decoding: key, as: UTF8.self), LinkInput.value(value[...], depth: 2))
        }
        let definition = TopologyValue.table(TopologyArguments(fields))
        do throws(InvalidDefinition) {
            let shovel = try ShovelDefinition(definition)
            promise(shovel.prefetch > 0, "a shovel has a prefetch")
            promise(!shovel.sourceURIs.isEmpty && !shovel.targetURIs.isEmpty, "a shovel has both ends")
            promise((try? ShovelDefinition(definition.redactingURIs)) != nil, "a redacted definition is valid")
        } catch {
            promise(error.description.utf8.allSatisfy { $0 >= 0x20 }, "an error is one line")
        }
    }
}

private enum LinkInput {
    static func checkURI(_ text: String) {
        if let uri = try? LinkURI(parsing: text) {
            let shown = try? LinkURI(parsing: uri.redacted)
            promise(shown != nil && shown?.user == nil && shown?.tls?.keyPassword == nil, "redaction removes secrets")
            promise(shown?.host == uri.host && shown?.port == uri.port, "redaction keeps the address")
            promise(shown?.vhost == uri.vhost, "redaction keeps the virtual host")
        }
        let withPassword = TopologyValue.table(["uri": .string("amqp://user:\(text)@host")]).redactingURIs
        promise(
            ["amqp://host", "(invalid URI)"].contains { withPassword == .table(["uri": .string($0)]) },
            "no part of a password is shown, whatever it contains")
    }

    /// `[a,b` is a list, and `{a=1,b=2` is a table.
    static func value(_ text: Substring, depth: Int) -> TopologyValue {
        if let number = Int64(text) { return .int(number) }
        if let number = Double(text) { return .double(bits: number.bitPattern) }
        if let flag = Bool(String(text)) { return .bool(flag) }
        let parts = text.dropFirst().split(separator: ",")
        switch text.first {
        case nil: return .void
        case "["? where depth > 0: return .list(parts.map { value($0, depth: depth - 1) })
        case "{"? where depth > 0:
            let fields = parts.map { part in
                (String(part.prefix { $0 != "=" }), value(part.drop { $0 != "=" }.dropFirst(), depth: depth - 1))
            }
            return .table(TopologyArguments(fields))
        default: return .string(String(text))
        }
    }

    @Sendable static func seeds() -> [[UInt8]] {
        [
            "src-uri amqp://user:p%40ss@[::1]:5673/%2F?heartbeat=5&frame_max=8192&connection_timeout=100",
            "dest-uri [amqps://a?cacertfile=/a&certfile=/c&keyfile=/k&password=p&verify=verify_none,amqp:///v",
            "src-uri amqps://a?server_name_indication=disable&auth_mechanism=external&depth=2",
            "src-queue\nsrc-exchange x\nsrc-exchange-key k\ndest-queue\ndest-exchange y",
            "src-delete-after queue-length\nsrc-delete-after-duration 90\nreconnect-delay 0.5",
            "ack-mode no-ack\nprefetch-count 70000\nadd-forward-headers true\ndelete-after 3",
            "dest-publish-properties {delivery_mode=2,priority=9,expiration=100,app_id=a",
            "src-queue-args {x-max-length=5,x-queue-type=quorum\nsrc-consumer-args {x-priority=1",
        ].map { Array("\($0)\nsrc-uri amqp://\nsrc-queue a\ndest-uri amqp://\ndest-queue b".utf8) }
    }
}
