import CLDAP
import Glibc
import NIOCore
import Networking
import Primitives

/// One connection to an LDAP server. Its calls block, and only one thread may use it at a time.
final class LDAPConnection: LDAPDirectory, @unchecked Sendable {
    /// The socket, which a pending timer keeps open. The timer could otherwise shut down a reused descriptor.
    private final class Socket: Sendable {
        let descriptor: Int32

        init(_ descriptor: Int32) { self.descriptor = descriptor }
        deinit { close(descriptor) }
    }

    private static let entryLimit: Int32 = 10_000
    /// The result codes noSuchObject and invalidDNSyntax.
    private static let missingEntryCodes: Set<Int32> = [32, 34]
    /// The result codes of a rejected bind: `missingEntryCodes`, inappropriateAuthentication, invalidCredentials, and
    /// constraintViolation and unwillingToPerform, with which some servers report a locked account.
    private static let rejectedBindCodes = missingEntryCodes.union([19, 48, 49, 53])

    private let socket: Socket
    private let handle: OpaquePointer
    /// The identity that the connection is bound as; nil after a failed bind.
    private var identity: LDAPIdentity? = .anonymous

    init(host: String, _ options: LDAPOptions, deadline: NIODeadline) throws(BackendFailure) {
        let milliseconds = Int32(clamping: max(0, (deadline - .now()).nanoseconds / 1_000_000))
        var descriptor: Int32 = -1
        let cause = LDAPConnection.text {
            descriptor = warren_ldap_connect(host, String(options.port), milliseconds, $0, $1)
        }
        guard descriptor >= 0 else { throw BackendFailure("cannot connect: \(cause)") }
        let socket = Socket(descriptor)
        // When it verifies a certificate, libldap takes `localhost` for the host name of the machine.
        let name = options.tls.serverName ?? host
        guard let handle = warren_ldap_open(descriptor, name.contains(":") ? "ldap://[\(name)]" : "ldap://\(name)")
        else {
            throw BackendFailure("libldap cannot set up a connection")
        }
        self.socket = socket
        self.handle = handle
    }

    deinit {
        // Closing writes to the socket, which must not wait for a server that has stopped reading.
        _ = fcntl(socket.descriptor, F_SETFL, O_NONBLOCK)
        warren_ldap_close(handle)
    }

    /// Interrupts `body` at the deadline. libldap's own timeouts cover neither a TLS handshake nor a partial answer.
    func limited<Value>(to deadline: NIODeadline, _ body: () throws -> Value) throws -> Value {
        let timer = BackendLoop.eventLoop.scheduleTask(deadline: deadline) { [socket] in
            _ = shutdown(socket.descriptor, Int32(SHUT_RDWR))
        }
        defer { timer.cancel() }
        do { return try body() } catch {
            throw NIODeadline.now() < deadline ? error : BackendFailure("no answer in time")
        }
    }

    func secure(_ tls: ClientTLSOptions, withStartTLS: Bool) throws(BackendFailure) {
        let result = warren_ldap_secure(
            handle, withStartTLS, tls.verifiesPeer, tls.authorityFile, tls.certificateFile,
            tls.keyFile ?? tls.certificateFile)
        guard result != 0 else { return }
        // libldap does not say why it has rejected a certificate.
        let hint =
            result == -2
            ? "; check the files of auth_ldap.ssl_options"
            : result < 0 && tls.verifiesPeer
                ? "; the server's certificate may be untrusted, expired or for another name, or the port wrong" : ""
        let step = withStartTLS ? "; to send passwords unencrypted, set auth_ldap.use_starttls = false" : ""
        throw BackendFailure("TLS failed: \(describe(result))\(hint)\(step)")
    }

    /// Checks that the server still answers, by reading its root entry. An error result also counts as an answer.
    func probe() throws(BackendFailure) {
        var unused = 0
        let result = warren_ldap_search(
            handle, "", LDAPScope.base.rawValue, "(objectClass=*)", nil, 1, { _, _, _ in }, &unused)
        guard result >= 0 else { throw BackendFailure("the connection is lost: \(describe(result))") }
    }

    func bind(_ newIdentity: LDAPIdentity) throws -> String? {
        // Only the anonymous state is reused, because a password may have changed since the last bind.
        if newIdentity == .anonymous && identity == .anonymous { return nil }
        let result = warren_ldap_bind(handle, newIdentity.name, newIdentity.password, newIdentity.password.count)
        identity = result == 0 ? newIdentity : nil
        if result == 0 { return nil }
        if LDAPConnection.rejectedBindCodes.contains(result) { return describe(result) }
        throw BackendFailure("the bind failed: \(describe(result))")
    }

    func search(_ base: String, _ scope: LDAPScope, filter: String, attribute: String?) throws -> [String]? {
        var values: [String] = []
        let result = withUnsafeMutablePointer(to: &values) { values in
            warren_ldap_search(
                handle, base, scope.rawValue, filter, attribute, LDAPConnection.entryLimit,
                { values, bytes, count in
                    let text = String(decoding: UnsafeRawBufferPointer(start: bytes, count: count), as: UTF8.self)
                    values.assumingMemoryBound(to: [String].self).pointee.append(text)
                }, values)
        }
        if LDAPConnection.missingEntryCodes.contains(result) { return nil }
        guard result == 0 else { throw BackendFailure("the search in '\(base)' failed: \(describe(result))") }
        return values
    }

    private func describe(_ result: Int32) -> String {
        LDAPConnection.text { warren_ldap_describe(handle, result, $0, $1) }
    }

    private static func text(_ write: (UnsafeMutablePointer<CChar>, Int) -> Void) -> String {
        var buffer = [CChar](repeating: 0, count: 256)
        write(&buffer, 256)
        return String(decoding: buffer.prefix { $0 != 0 }.map { UInt8(truncatingIfNeeded: $0) }, as: UTF8.self)
    }
}
