import Foundation
import NIOCore
import Primitives

/// A Unix socket that carries one request and its answer for each connection, as JSON. Only its owner can use it.
struct RequestSocket {
    private static let name = "socket"

    let directory: String

    var path: String { "\(directory)/\(Self.name)" }

    /// Answers requests on the event loop, until the PID file names another process or none.
    func serve<Request: Decodable & Sendable, Answer: Encodable & Sendable>(
        as process: BackgroundProcess, on loop: any EventLoop, _ answer: @escaping @Sendable (Request) -> Answer
    ) async throws {
        unlink(path)
        guard let file = open(with: Glibc.bind), chmod(path, 0o600) == 0 else {
            throw LocalFailure.system("listen at \(path)")
        }
        let listener = RelayListener(file, on: loop) { channel in
            try channel.syncOptions?.setOption(.allowRemoteHalfClosure, value: true)
            try channel.pipeline.syncOperations.addHandler(Responder(answer))
        }
        defer { listener.close() }
        try await Task.sleep(for: .seconds(10))
        while process.isThisProcess { try await Task.sleep(for: .seconds(2)) }
    }

    /// Waits until the process, which may be starting, answers.
    func ask<Answer: Decodable>(_ request: some Encodable, of process: BackgroundProcess) throws(LocalFailure) -> Answer
    {
        var answer: Answer?
        Interruption.poll(for: .seconds(10)) {
            answer = ask(request)
            return answer != nil || !process.isRunning
        }
        if let answer { return answer }
        throw .failed("\(process.name) has failed: \(Files.tail(process.log, lines: 1).first ?? "it does not answer")")
    }

    private func ask<Answer: Decodable>(_ request: some Encodable) -> Answer? {
        guard let file = open(with: Glibc.connect) else { return nil }
        defer { close(file) }
        LoopbackSocket.set(SO_RCVTIMEO, timeval(tv_sec: 30, tv_usec: 0), of: file)
        Files.write(Array((try? JSONEncoder().encode(request)) ?? Data()), to: file)
        shutdown(file, Int32(SHUT_WR))
        return Files.bytes(from: file).flatMap { try? JSONDecoder().decode(Answer.self, from: Data($0)) }
    }

    private func open(with call: (Int32, UnsafePointer<sockaddr>?, socklen_t) -> Int32) -> Int32? {
        // A socket path is limited to 107 bytes, so refer to the directory by a file descriptor.
        let parent = Glibc.open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        guard parent >= 0 else { return nil }
        defer { close(parent) }
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        withUnsafeMutableBytes(of: &address.sun_path) {
            $0.copyBytes(from: "/proc/self/fd/\(parent)/\(Self.name)".utf8)
        }
        let file = socket(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        let result = withUnsafeBytes(of: &address) {
            call(file, $0.baseAddress?.assumingMemoryBound(to: sockaddr.self), socklen_t($0.count))
        }
        if result != 0 { close(file) }
        return result == 0 ? file : nil
    }
}

private final class Responder<Request: Decodable, Answer: Encodable>: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private let answer: (Request) -> Answer
    private var received = Data()

    init(_ answer: @escaping (Request) -> Answer) { self.answer = answer }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        received.append(contentsOf: Self.unwrapInboundIn(data).readableBytesView)
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard case ChannelEvent.inputClosed? = event as? ChannelEvent else { return }
        let reply = try? JSONEncoder().encode(answer(JSONDecoder().decode(Request.self, from: received)))
        let channel = context.channel
        channel.writeAndFlush(ByteBuffer(bytes: reply ?? Data())).whenComplete { _ in channel.close(promise: nil) }
    }
}
