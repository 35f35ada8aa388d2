import Gateway
import Primitives
import STOMP

// The first byte of each input is the size of the pieces in which the rest arrives. A parser must give the same result
// as for the whole input at once.
extension FuzzTarget {
    static let stomp = FuzzTarget(
        name: "stomp", maximumLength: 4_096,
        seeds: {
            [
                "CONNECT\naccept-version:1.2\nlogin:a\\b\n\n\0", "SEND\r\ndestination:/queue/a\r\n\r\nhello\0\r\n",
                "SEND\ncontent-length:3\na\\cb:c\\n\\\\\n\na\0b\0", "\n\nACK\nid:1\nid:2\n\n\0NACK\nid:\n\n\0",
                "SUBSCRIBE\nid:1\nack:client\n\n\0", "BEGIN\ntransaction:t\n\n\0COMMIT\ntransaction:t\n\n\0",
            ].enumerated().map { [UInt8($0.offset)] + $0.element.utf8 }
        },
        run: { input in
            guard let first = input.first else { return }
            let (bytes, version) = (
                UnsafeRawBufferPointer(rebasing: input[1...]), STOMPVersion.allCases[Int(first) % 3]
            )
            let whole = rewrittenFrames(bytes, version, step: bytes.count)
            promise(rewrittenFrames(bytes, version, step: Int(first) + 1) == whole, "STOMP frames depend on the cuts")
            let again = whole.withUnsafeBytes { rewrittenFrames($0, .v1_2, step: $0.count, isLimited: false) }
            promise(again == whole, "STOMP frames change in a round trip")
        })

    static let transport = FuzzTarget(
        name: "transport", maximumLength: 4_096,
        seeds: {
            let signature: [UInt8] = [13, 10, 13, 10, 0, 13, 10, 81, 85, 73, 84, 10]
            let inputs: [[UInt8]] = [
                Array("PROXY TCP4 192.0.2.7 192.0.2.1 4000 5672\r\nAMQP".utf8), Array("PROXY UNKNOWN\r\n".utf8),
                signature + [0x21, 0x11, 0, 12, 192, 0, 2, 7, 192, 0, 2, 1, 1, 2, 3, 4], signature + [0x20, 0, 0, 0],
                [0x81, 0x83, 1, 2, 3, 4, 9, 9, 9, 0x88, 0x80, 0, 0, 0, 0],
                [0x02, 0x81, 1, 2, 3, 4, 7, 0x89, 0x81, 5, 6, 7, 8, 7, 0x80, 0xFE, 0, 9, 1, 2, 3, 4] + (1...9),
            ]
            return inputs.map { [2] + $0 }
        },
        run: { input in
            guard let first = input.first else { return }
            let bytes = UnsafeRawBufferPointer(rebasing: input[1...])
            promise(
                webSocketEvents(bytes, step: Int(first) + 1) == webSocketEvents(bytes, step: bytes.count),
                "WebSocket payload depends on the cuts")
            guard let header = try? ProxyHeader.parse(bytes) else { return }
            for length in 0...header.length {
                let part = Result { try ProxyHeader.parse(UnsafeRawBufferPointer(rebasing: bytes[..<length])) }
                guard case .success(let parsed) = part else {
                    return promise(false, "a part of a PROXY header is refused")
                }
                promise(parsed == (length == header.length ? header : nil), "a PROXY header depends on the cuts")
            }
        })
}

/// Parses frames up to the first error, and writes them again as MESSAGE frames of version 1.2.
private func rewrittenFrames(
    _ bytes: UnsafeRawBufferPointer, _ version: STOMPVersion, step: Int, isLimited: Bool = true
) -> Bytes {
    let parser = STOMPParser()
    parser.version = version
    if isLimited {
        (parser.limits.headerCount, parser.limits.headerLength) = (8, 64)
        (parser.limits.headLength, parser.limits.bodyLength) = (256, 128)
    }
    return encoded { writer in
        var (offset, end) = (0, 0)
        do {
            while end < bytes.count {
                end = min(end + step, bytes.count)
                while let frame = try parser.next(UnsafeRawBufferPointer(rebasing: bytes[..<end]), at: &offset) {
                    writer.writeSTOMP(.message)
                    for (name, value) in (0..<frame.headerCount).map(frame.header) where !name.equals("content-length")
                    {
                        writer.writeSTOMPHeader(name, value, .v1_2)
                    }
                    writer.writeSTOMPBody(frame.body)
                }
                promise(end - offset <= parser.largestFrameSize, "an incomplete STOMP frame exceeds the limits")
            }
        } catch {}
    }
}

/// Returns the payload bytes and control frames up to the first violation, as one sequence.
private func webSocketEvents(_ bytes: UnsafeRawBufferPointer, step: Int) -> [WebSocketReader.Event] {
    var (reader, events) = (WebSocketReader(), [WebSocketReader.Event]())
    for start in stride(from: 0, to: bytes.count, by: max(step, 1)) {
        var (piece, offset) = (Array(bytes[start...].prefix(step)), 0)
        do {
            while let event = try piece.withUnsafeMutableBytes({ try reader.next($0, at: &offset) }) {
                guard case .data(let range) = event else {
                    events.append(event)
                    continue
                }
                events += piece[range].map { .data(0..<Int($0)) }
            }
        } catch {
            break
        }
    }
    return events
}
