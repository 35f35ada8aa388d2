import Glibc
import NIOSSL
import Networking

struct TrustStore: Sendable {
    /// The DER encoding of each certificate.
    private(set) var certificates: Set<[UInt8]> = []
    /// A log message for each file that cannot be used.
    private(set) var problems: Set<String> = []

    /// Reads the first certificate of each file. A directory that cannot be read lists no certificate.
    init(directory: String) {
        guard let stream = opendir(directory) else {
            problems = ["cannot read the trust store \(directory): \(String(cString: strerror(errno)))"]
            return
        }
        defer { closedir(stream) }
        while let entry = readdir(stream) {
            guard let offset = MemoryLayout<dirent>.offset(of: \.d_name) else { break }
            let name = String(cString: (UnsafeRawPointer(entry) + offset).assumingMemoryBound(to: CChar.self))
            let path = "\(directory)/\(name)"
            var status = stat()
            guard !name.hasPrefix("."), stat(path, &status) == 0, status.st_mode & S_IFMT == S_IFREG else { continue }
            if status.st_size <= 1 << 20, let bytes = try? PEMFile(path).certificates().first?.toDERBytes() {
                certificates.insert(bytes)
            } else {
                problems.insert("skipping \(path) in the trust store: it is not a readable PEM certificate")
            }
        }
    }

    /// Whether this exact certificate is listed and within its validity period. A listed certificate is not a CA.
    func accepts(_ certificate: NIOSSLCertificate) -> Bool {
        guard let bytes = try? certificate.toDERBytes(), certificates.contains(bytes) else { return false }
        let now = time(nil)
        return certificate.notValidBefore <= now && now <= certificate.notValidAfter
    }
}
