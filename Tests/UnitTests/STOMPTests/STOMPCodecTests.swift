import Primitives
import STOMP
import Testing

@Suite struct STOMPCodecTests {
    private struct Frame: Equatable {
        var command = STOMPCommand.send
        var headers: [[UInt8]] = []
        var body: [UInt8] = []
    }

    /// Parses input that arrives in chunks of `step` bytes.
    private func parse(
        _ bytes: [UInt8], _ version: STOMPVersion = .v1_2, step: Int = .max, limits: STOMPLimits = STOMPLimits()
    ) throws(STOMPSyntaxError) -> [Frame] {
        let parser = STOMPParser()
        (parser.version, parser.limits) = (version, limits)
        let memory = UnsafeMutableRawBufferPointer.allocate(byteCount: bytes.count, alignment: 1)
        defer { memory.deallocate() }
        memory.copyBytes(from: bytes)
        var (frames, offset, end) = ([Frame](), 0, 0)
        while end < bytes.count {
            end += min(step, bytes.count - end)
            while let frame = try parser.next(UnsafeRawBufferPointer(rebasing: memory[..<end]), at: &offset) {
                let headers = (0..<frame.headerCount).map(frame.header).filter { !$0.name.equals("content-length") }
                frames.append(
                    Frame(
                        command: frame.command, headers: headers.flatMap { [Array($0.name), Array($0.value)] },
                        body: Array(frame.body)))
            }
        }
        return frames
    }

    private func headers(_ text: String, _ version: STOMPVersion = .v1_2) throws -> [String]? {
        try parse(Array(text.utf8), version).first?.headers.map { String(decoding: $0, as: UTF8.self) }
    }

    @Test(arguments: 0..<100 as Range<UInt64>)
    func framesRoundTripInChunksOfAnySize(seed: UInt64) throws {
        var random = SeededRandom(seed: seed)
        func bytes(from alphabet: [UInt8], upTo count: Int) -> [UInt8] {
            (0..<Int.random(in: 0...count, using: &random)).compactMap { _ in alphabet.randomElement(using: &random) }
        }
        let text = Array("a \\:\n\rcné".utf8)
        var writer = ByteWriter()
        let frames = (0..<5).map { count in
            let pairs = (0..<count).map { (bytes(from: text, upTo: 4) + [UInt8(48 + $0)], bytes(from: text, upTo: 9)) }
            let body = bytes(from: text + [0], upTo: 40)
            writer.writeSTOMP(.message)
            for (name, value) in pairs {
                name.withUnsafeBytes { name in value.withUnsafeBytes { writer.writeSTOMPHeader(name, $0, .v1_2) } }
            }
            body.withUnsafeBytes { writer.writeSTOMPBody($0) }
            writer.write(bytes(from: [10], upTo: 2))
            return Frame(command: .message, headers: pairs.flatMap { [$0.0, $0.1] }, body: body)
        }
        let stream = writer.take().toArray()
        for step in [1, 2, 7, Int.max] { #expect(try parse(stream, step: step) == frames) }
    }

    @Test func escapesDependOnTheVersionAndTheCommand() throws {
        #expect(try headers("SEND\na:b\\c\\\\\n\n\0") == ["a", "b:\\"])
        #expect(try headers("SEND\na:b\\c\n\n\0", .v1_0) == ["a", "b\\c"])
        #expect(try headers("CONNECT\npasscode:a\\tb:c\n\n\0") == ["passcode", "a\\tb:c"])
    }

    @Test func linesMayEndInCRLFAndTheFirstOfRepeatedHeadersCounts() throws {
        #expect(try headers("\r\nSEND\r\na: 1\r\nb:\r\na:2\r\n\r\n\0") == ["a", " 1", "b", ""])
    }

    @Test func aPublisherCannotForgeHeadersForAClientOfVersion10() throws {
        var writer = ByteWriter()
        writer.writeSTOMP(.message)
        writer.writeSTOMPHeader("a", "1\nuser-id:admin", .v1_0)
        writer.writeSTOMPHeader("b", "\0", .v1_0)
        writer.writeSTOMPBody()
        #expect(try headers(String(decoding: writer.take()), .v1_0) == ["a", "1\\nuser-id:admin"])
    }

    @Test(arguments: [
        ("send\n", STOMPSyntaxError.unknownCommand(Array("send".utf8))), ("SEND\nabc\n", .headerWithoutColon),
        ("SEND\na:\\t\n", .unknownEscape), ("SEND\na:\\\n", .unknownEscape), ("SEND\na:b\n\0", .endedInHeaders),
        ("SEND\ncontent-length:-1\n\n", .invalidContentLength), ("SEND\ncontent-length:1\n\nab", .missingTerminator),
        ("SEND\ncontent-length:9\n\n", .bodyTooLong(limit: 8)), ("SEND\n\n123456789", .bodyTooLong(limit: 8)),
        ("SEND\na:\na:\na:\na:\n", .tooManyHeaders(limit: 3)),
        ("SEND\na:" + String(repeating: "x", count: 30), .headerTooLong(limit: 20)),
        ("SEND\n" + String(repeating: "a:0123456789abcdef\n", count: 3), .headTooLong(limit: 50)),
    ])
    func badInputIsRefusedWithoutWaitingForTheEndOfTheFrame(input: String, error: STOMPSyntaxError) {
        var limits = STOMPLimits()
        (limits.headerCount, limits.headerLength, limits.headLength, limits.bodyLength) = (3, 20, 50, 8)
        for step in [1, Int.max] { #expect(throws: error) { try parse(Array(input.utf8), step: step, limits: limits) } }
    }

    @Test func theHighestCommonVersionIsChosen() {
        #expect(
            ["1.0", "1.2, 1.1", "1.1,2.0", "2.0", ""].map(STOMPVersion.negotiate) == [.v1_0, .v1_2, .v1_1, nil, nil])
    }
}
