import Glibc
import NIOSSL

/// Why a link cannot use TLS. The text contains neither a password nor anything that was read from a file.
struct LinkTLSError: Error, CustomStringConvertible {
    let description: String

    static let wrongName = LinkTLSError(
        "the broker's certificate is not valid for its host name; see server_name_indication")

    init(_ reason: String) { description = "TLS: " + reason }

    /// Explains an error that the TLS library has reported for a connection.
    init(connection error: any Error) {
        if let error = error as? NIOSSLExtraError, error == .failedToValidateHostname {
            self = .wrongName
            return
        }
        // The library's text has its name for the error between numbers and the paths of source files.
        let text = "\(error)"
        let name = text.firstRange(of: "OPENSSL_internal:").map { mark in
            text[mark.upperBound...].prefix { $0.isLetter || $0.isNumber || $0 == "_" }
        }
        switch name {
        case nil: self.init("the connection ended during the handshake")
        case "CERTIFICATE_VERIFY_FAILED"?:
            self.init("the broker's certificate has expired or is not signed by a trusted authority; see cacertfile")
        case "WRONG_VERSION_NUMBER"?: self.init("the broker does not use TLS on this port")
        case let name?: self.init(String(name.lowercased().map { $0 == "_" ? " " : $0 }))
        }
    }
}

extension NIOSSLCertificate {
    /// Whether a certificate that the TLS library has accepted for a name or an address is valid for the name.
    func confirmsMatch(with name: String) -> Bool {
        let names = _subjectAlternativeNames()
        guard names.contains(where: { $0.nameType == .ipAddress }) else { return true }
        let host = (name.hasSuffix(".") ? name.dropLast() : name[...]).lowercased()
        let accepted = [host, "*" + host.drop { $0 != "." }]
        return names.contains {
            $0.nameType == .dnsName && accepted.contains(String(decoding: $0.contents, as: UTF8.self).lowercased())
        }
    }
}

extension LinkURI.TLS {
    /// Several times the size of a system's bundle of authorities.
    private static let maximumFileSize = 4 << 20

    /// Reads the files. It blocks, so it must not run on an event loop.
    func makeContext() throws(LinkTLSError) -> NIOSSLContext {
        var configuration = TLSConfiguration.makeClientConfiguration()
        configuration.minimumTLSVersion = .tlsv12
        if !verifiesPeer {
            configuration.certificateVerification = .none
        } else if !usesServerName {
            configuration.certificateVerification = .noHostnameVerification
        }
        if verifiesPeer, let authoritiesFile {
            configuration.trustRoots = .certificates(try Self.certificates(authoritiesFile, option: "cacertfile"))
        }
        if let certificateFile {
            let chain = try Self.certificates(certificateFile, option: "certfile")
            configuration.certificateChain = chain.map { .certificate($0) }
            let option = keyFile == nil ? "certfile" : "keyfile"
            let bytes = try Self.read(keyFile ?? certificateFile, option: option)
            // Without a callback, the library would ask for the password on the terminal.
            let password = Array((keyPassword ?? "").utf8)
            let key = try? NIOSSLPrivateKey(bytes: bytes, format: .pem) { $0(password) }
            guard let key else { throw LinkTLSError("\(option) has no PEM private key, or its password is wrong") }
            configuration.privateKey = .privateKey(key)
        }
        guard let context = try? NIOSSLContext(configuration: configuration) else {
            throw LinkTLSError(
                certificateFile == nil
                    ? "cannot load the trusted authorities" : "the private key does not belong to certfile")
        }
        return context
    }

    private static func certificates(_ path: String, option: String) throws(LinkTLSError) -> [NIOSSLCertificate] {
        let bytes = try read(path, option: option)
        guard let certificates = try? NIOSSLCertificate.fromPEMBytes(bytes), !certificates.isEmpty else {
            throw LinkTLSError("\(option) has no PEM certificate")
        }
        return certificates
    }

    /// Whoever may define a link chooses the path, so it may name a pipe, a device or a huge file.
    private static func read(_ path: String, option: String) throws(LinkTLSError) -> [UInt8] {
        func failure() -> LinkTLSError {
            let code = errno
            return LinkTLSError("cannot read \(option): \(String(cString: strerror(code)).lowercased())")
        }
        var status = stat()
        guard stat(path, &status) == 0 else { throw failure() }
        guard status.st_mode & S_IFMT == S_IFREG, status.st_size > 0, status.st_size <= maximumFileSize else {
            throw LinkTLSError("\(option) must be a regular file of 1 byte to \(maximumFileSize >> 20) MiB")
        }
        let descriptor = open(path, O_RDONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC)
        guard descriptor >= 0 else { throw failure() }
        defer { close(descriptor) }
        var bytes = [UInt8](repeating: 0, count: Int(status.st_size))
        let count = bytes.withUnsafeMutableBytes { pread(descriptor, $0.baseAddress, $0.count, 0) }
        guard count >= 0 else { throw failure() }
        guard count == bytes.count else { throw LinkTLSError("\(option) changed while it was read") }
        return bytes
    }
}
