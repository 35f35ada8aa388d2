import Foundation

/// A Unix socket that carries one request and its answer for each connection, as JSON. Only its owner can use it.
struct RequestSocket {
    private static let name = "socket"

    let directory: String

    var path: String { "\(directory)/\(Self.name)" }

    func listen() throws(LocalFailure) -> Int32 {
        unlink(path)
        guard let file = open(with: Glibc.bind), chmod(path, 0o600) == 0, Glibc.listen(file, 128) == 0 else {
            throw .system("listen at \(path)")
        }
        return file
    }

    /// Returns nil if nobody answers.
    func ask<Answer: Decodable>(_ request: some Encodable) -> Answer? {
        guard let file = open(with: Glibc.connect) else { return nil }
        defer { close(file) }
        Self.limitWaits(of: file, seconds: 30)
        Self.send(request, to: file)
        return Self.receive(from: file)
    }

    static func serve<Request: Decodable>(_ listener: Int32, _ answer: (Request) -> some Encodable) {
        let file = accept(listener, nil, nil)
        guard file >= 0 else { return }
        defer { close(file) }
        limitWaits(of: file, seconds: 5)
        if let request: Request = receive(from: file) { send(answer(request), to: file) }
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

    private static func limitWaits(of file: Int32, seconds: Int) {
        for option in [SO_RCVTIMEO, SO_SNDTIMEO] {
            LoopbackSocket.set(option, timeval(tv_sec: seconds, tv_usec: 0), of: file)
        }
    }

    private static func send(_ value: some Encodable, to file: Int32) {
        Files.write(Array((try? JSONEncoder().encode(value)) ?? Data()), to: file)
        shutdown(file, Int32(SHUT_WR))
    }

    private static func receive<Value: Decodable>(from file: Int32) -> Value? {
        Files.bytes(from: file).flatMap { try? JSONDecoder().decode(Value.self, from: Data($0)) }
    }
}
