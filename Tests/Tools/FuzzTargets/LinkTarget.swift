import AMQP
import Links
import Networking
import Primitives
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

    /// What another broker sends to a link. The first byte is the size of the pieces in which it arrives.
    static let linkFrames = FuzzTarget(name: "linkframes", maximumLength: 2_048, seeds: LinkInput.frames) { input in
        guard let first = input.first else { return }
        let bytes = UnsafeRawBufferPointer(rebasing: input.dropFirst())
        let (whole, pieces) = (LinkInput.events(bytes, step: 4_096), LinkInput.events(bytes, step: Int(first) + 1))
        promise(whole == pieces, "the pieces in which frames arrive make no difference")
    }
}

private enum LinkInput {
    static func events(_ bytes: UnsafeRawBufferPointer, step: Int) -> Int? {
        var decoder = FrameDecoder()
        var total = 0
        for start in stride(from: 0, to: bytes.count, by: step) {
            let piece = UnsafeRawBufferPointer(rebasing: bytes[start..<min(start + step, bytes.count)])
            guard let count = decoder.countEvents(in: piece) else { return nil }
            total += count
        }
        return total
    }

    @Sendable static func frames() -> [[UInt8]] {
        func frame(_ type: UInt8, _ payload: [UInt8]) -> [UInt8] {
            [type, 0, 1, 0, 0, 0, UInt8(payload.count)] + payload + [0xCE]
        }
        let zeros = [UInt8](repeating: 0, count: 7)
        let header = frame(2, [0, 60, 0, 0] + zeros + [3, 0x10, 0, 2])
        let content = header + frame(3, [1, 2]) + frame(3, [3])
        let mark = frame(1, [0x57, 0x41, 0, 20] + zeros + [9, 1])
        let deliver = frame(1, [0, 60, 0, 60, 1, 99] + zeros + [1, 0, 1, 120, 1, 107])
        let returned = frame(1, [0, 60, 0, 50, 1, 56, 0, 0, 0])
        let confirms = frame(1, [0, 60, 0, 80] + zeros + [2, 1]) + frame(1, [0, 60, 0, 120] + zeros + [3, 0])
        let close = encoded {
            Method.channelClose(ChannelClose(replyCode: 404, replyText: "gone", classID: 0, methodID: 0))
                .encodeFrame(channel: 1, into: &$0)
        }
        let scripts: [[[UInt8]]] = [[mark, deliver, content], [returned, content, confirms], [deliver, header]]
        let inputs = scripts.map { Array($0.joined()) + close.withUnsafeBytes { Array($0) } }
        return inputs.flatMap { [[0] + $0, [20] + $0] }
    }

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
            "src-queue\nsrc-protocol amqp10\nsrc-address /queues/%61\nsrc-uri amqp://u@h?sasl=plain&idle_time_out=1",
            "dest-queue\ndest-protocol amqp10\ndest-address b\ndest-properties {to=a\ndest-message-annotations {x-a=1",
            "src-queue-args {x-max-length=5,x-queue-type=quorum\nsrc-consumer-args {x-priority=1",
        ].map { Array("\($0)\nsrc-uri amqp://\nsrc-queue a\ndest-uri amqp://\ndest-queue b".utf8) }
    }
}
