import CCrypto
import Foundation
import Glibc
import PeerLink
import Synchronization

/// Asks other nodes for their state over UDP, and answers their requests.
///
/// A datagram is an HMAC-SHA256 followed by text. An answer repeats its request's nonce, which identifies the address
/// that was asked and prevents replay.
final class DiscoverySocket: Sendable {
    private struct State {
        var report: DiscoveryReport
        var requests: [UInt64: PeerAddress] = [:]
        var answers: [PeerAddress: DiscoveryReport] = [:]
    }

    private static let hmacLength = 32
    private let descriptor: Int32
    /// The first key signs, and all are accepted.
    private let keys: [[UInt8]]
    private let state: Mutex<State>

    /// Binds the port, and answers on a thread of its own until the process ends.
    init(_ options: DiscoveryOptions, secrets: [String], report: DiscoveryReport) throws(DiscoveryFailure) {
        var boundDescriptor: Int32?
        var failure: Int32 = EINVAL
        for host in options.listenHost.map({ [$0] }) ?? ["::", "0.0.0.0"] where boundDescriptor == nil {
            DiscoverySocket.withAddress(PeerAddress(host: host, port: options.port)) { address in
                let descriptor = socket(address.ai_family, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
                var off: Int32 = 0
                if address.ai_family == AF_INET6 { setsockopt(descriptor, Int32(IPPROTO_IPV6), IPV6_V6ONLY, &off, 4) }
                if descriptor >= 0 && bind(descriptor, address.ai_addr, address.ai_addrlen) == 0 {
                    boundDescriptor = descriptor
                } else {
                    failure = errno
                    if descriptor >= 0 { close(descriptor) }
                }
            }
        }
        guard let boundDescriptor else {
            throw DiscoveryFailure(
                "cannot listen for peer discovery on UDP port \(options.port): \(String(cString: strerror(failure)))")
        }
        descriptor = boundDescriptor
        keys = secrets.map { Array("warren-discovery:\($0)".utf8) }
        state = Mutex(State(report: report))
        Thread.detachNewThread { [self] in receive() }
    }

    /// Sets the report with which this node answers requests.
    func publish(_ report: DiscoveryReport) { state.withLock { $0.report = report } }

    /// Returns the answers that arrive within half a second.
    func requestReports(_ addresses: Set<PeerAddress>) async -> [PeerAddress: DiscoveryReport] {
        var requests: [UInt64: PeerAddress] = [:]
        for address in addresses { requests[.random(in: .min ... .max)] = address }
        state.withLock {
            $0.requests = requests
            $0.answers = [:]
        }
        for pollCount in 0..<25 {
            let unansweredRequests = state.withLock { $0.requests }
            if unansweredRequests.isEmpty { break }
            for (nonce, address) in unansweredRequests where pollCount % 10 == 0 {
                DiscoverySocket.withAddress(address) { send("question \(nonce)\n", to: $0.ai_addr, $0.ai_addrlen) }
            }
            try? await Task.sleep(for: .milliseconds(20))
        }
        return state.withLock { $0.answers }
    }

    private func receive() {
        var buffer = [UInt8](repeating: 0, count: 1 << 16)
        let sender = UnsafeMutablePointer<sockaddr_storage>.allocate(capacity: 1)
        let address = UnsafeMutableRawPointer(sender).assumingMemoryBound(to: sockaddr.self)
        while true {
            var length = socklen_t(MemoryLayout<sockaddr_storage>.size)
            let count = recvfrom(descriptor, &buffer, 1 << 16, 0, address, &length)
            guard count > DiscoverySocket.hmacLength else { continue }
            let body = Array(buffer[DiscoverySocket.hmacLength..<count])
            let isAuthentic = keys.contains { key in
                hmac(of: body, key: key).map { CRYPTO_memcmp($0, buffer, DiscoverySocket.hmacLength) == 0 } ?? false
            }
            guard isAuthentic else { continue }
            let text = String(decoding: body, as: UTF8.self)
            let lines = TextLines(text)
            if let nonce = lines["question"]?.first {
                send("answer \(nonce)\n" + state.withLock { $0.report.text }, to: address, length)
            } else if let nonce = lines["answer"]?.first.flatMap({ UInt64($0) }),
                let report = DiscoveryReport(text: text)
            {
                state.withLock { state in
                    if let askedAddress = state.requests.removeValue(forKey: nonce) {
                        state.answers[askedAddress] = report
                    }
                }
            }
        }
    }

    /// A datagram that cannot be sent is treated like one that is lost.
    private func send(_ text: String, to address: UnsafePointer<sockaddr>, _ length: socklen_t) {
        let body = Array(text.utf8)
        guard let key = keys.first, let hmac = hmac(of: body, key: key) else { return }
        _ = sendto(descriptor, hmac + body, hmac.count + body.count, Int32(MSG_DONTWAIT), address, length)
    }

    private func hmac(of body: [UInt8], key: [UInt8]) -> [UInt8]? {
        var hmac = [UInt8](repeating: 0, count: DiscoverySocket.hmacLength)
        return HMAC(EVP_sha256(), key, Int32(key.count), body, body.count, &hmac, nil) == nil ? nil : hmac
    }

    /// Calls `body` unless the host is not a numeric address.
    private static func withAddress(_ address: PeerAddress, _ body: (addrinfo) -> Void) {
        var hints = addrinfo()
        hints.ai_flags = AI_NUMERICHOST
        hints.ai_socktype = Int32(SOCK_DGRAM.rawValue)
        var first: UnsafeMutablePointer<addrinfo>?
        guard getaddrinfo(address.host, "\(address.port)", &hints, &first) == 0, let first else { return }
        defer { freeaddrinfo(first) }
        body(first.pointee)
    }
}
