package import NIOSSL

#if canImport(Glibc)
    import Glibc
#else
    import Musl
#endif

/// A file with certificates or a private key. Reading it blocks.
package struct PEMFile {
    /// Many times the size of a system's bundle of authorities.
    private static let sizeLimit = 4 << 20

    /// The file's name in error messages.
    private let label: String
    private let content: [UInt8]

    init(_ path: String, option: String, source: TLSClient.PathSource) throws(TLSSetupError) {
        try self.init(path, label: source == .local ? "\(option) \(path)" : option, source: source)
    }

    package init(_ path: String, label: String = "it", source: TLSClient.PathSource = .local) throws(TLSSetupError) {
        func failure(_ code: Int32) -> TLSSetupError {
            TLSSetupError("cannot read \(label): \(NetworkFailure.system(code))")
        }
        if source == .remote {
            var status = stat()
            guard stat(path, &status) == 0 else { throw failure(errno) }
            guard status.st_mode & S_IFMT == S_IFREG, status.st_size > 0 else {
                throw TLSSetupError("\(label) must be a regular file that is not empty")
            }
        }
        let descriptor = open(path, O_RDONLY | O_NOCTTY | O_CLOEXEC | (source == .remote ? O_NONBLOCK : 0))
        guard descriptor >= 0 else { throw failure(errno) }
        defer { close(descriptor) }
        var bytes: [UInt8] = []
        var buffer = [UInt8](repeating: 0, count: 65_536)
        while true {
            let count = buffer.withUnsafeMutableBytes { read(descriptor, $0.baseAddress, $0.count) }
            if count == 0 { break }
            if count < 0 && errno == EINTR { continue }
            guard count > 0 else { throw failure(errno) }
            guard bytes.count + count <= PEMFile.sizeLimit else {
                throw TLSSetupError("\(label) is larger than \(PEMFile.sizeLimit >> 20) MiB")
            }
            bytes += buffer[..<count]
        }
        self.label = label
        content = PEMFile.normalized(bytes)
    }

    /// RFC 7468 lets a line end with a lone CR, and editors add a byte order mark. The TLS library reads neither.
    private static func normalized(_ original: [UInt8]) -> [UInt8] {
        let byteOrderMark = "\u{FEFF}".utf8
        var bytes = original.starts(with: byteOrderMark) ? Array(original.dropFirst(byteOrderMark.count)) : original
        for index in bytes.indices where bytes[index] == UInt8(ascii: "\r") {
            if bytes[(index + 1)...].first != UInt8(ascii: "\n") { bytes[index] = UInt8(ascii: "\n") }
        }
        return bytes
    }

    package func certificates() throws(TLSSetupError) -> [NIOSSLCertificate] {
        guard !content.isEmpty, let parsedCertificates = try? NIOSSLCertificate.fromPEMBytes(content),
            !parsedCertificates.isEmpty
        else {
            throw TLSSetupError("\(label) has no PEM certificate")
        }
        return parsedCertificates
    }

    package func privateKey(password: String?) throws(TLSSetupError) -> NIOSSLPrivateKey {
        // Without a callback, the library would ask for the password on the terminal.
        let password = Array((password ?? "").utf8)
        guard !content.isEmpty,
            let key = try? NIOSSLPrivateKey(bytes: content, format: .pem, passphraseCallback: { $0(password) })
        else { throw TLSSetupError("\(label) has no PEM private key, or its password is wrong") }
        return key
    }
}
