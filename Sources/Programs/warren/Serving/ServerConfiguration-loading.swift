import Authentication
import Foundation
import Gateway
import Logging
import Management
import NodeRuntime
import PeerLink
import Settings

extension ServerConfiguration {
    /// The secrets with which peers authenticate each other. A single node without one generates a random secret.
    func peerSecrets() throws -> [PeerSecret] { try peerSecretTexts().compactMap { PeerSecret($0) } }

    func peerSecretTexts() throws -> [String] {
        let file = try peers.secretFile.map { path in
            do { return try TextFile(path).text } catch {
                throw ConfigurationError("cluster.secret_file = \(path): \(error)")
            }
        }
        var secrets = peerSecrets(file: file)
        if secrets.isEmpty && nodes.count == 1 && (discovery == nil || !hasPeerSecret) {
            secrets = ["\(UInt64.random(in: .min ... .max))\(UInt64.random(in: .min ... .max))"]
        }
        guard !secrets.isEmpty else {
            throw ConfigurationError(
                "cluster.secret or cluster.secret_file: a cluster of several nodes needs a shared secret")
        }
        return secrets
    }

    func bootDefinitions() throws(ConfigurationError) -> BootDefinitions? {
        guard !definitions.path.isEmpty else { return nil }
        return try BootDefinitions(definitions.path) { path in
            let file = try TextFile(path, limit: ImportedDefinitions.sizeLimit)
            return (file.bytes, file.text)
        }
    }

    var hasData: Bool { FileManager.default.fileExists(atPath: dataDirectory + "/store") }

    mutating func closeListenersWithoutCertificates() {
        for listener in clientListeners where !listener.isRequired {
            guard let options = listener.tls, let error = failure({ _ = try TLSCertificates(options) }) else {
                continue
            }
            closeListeners(because: errorWithOrigin("\(error)").description) { $0 == listener }
        }
        if let secure = metricsListeners.secure, let error = failure({ _ = try TLSCertificates(metricsListeners.tls) })
        {
            closeMetricsListeners(because: errorWithOrigin("\(error)").description) { $0 == secure }
        }
    }

    /// The configured listeners and the configuration's known faults, for the health checks.
    var faults: ConfigurationFaults {
        let recordedFaults = managementOptions.faults
        return ConfigurationFaults(
            listeners: clientListeners.map { ($0.kind, $0.address) }, closed: recordedFaults.closedListeners,
            ignored: recordedFaults.ignored)
    }

    /// Checks the files that the settings name, as the startup would.
    ///
    /// - Parameters:
    ///   - knownProblems: the problems already found, which are not reported again.
    ///   - readsDefinitions: false if the startup reads the definitions itself, since a pipe can be read only once.
    func problemsAtStart(besides knownProblems: [ConfigurationError], readsDefinitions: Bool) -> [ConfigurationError] {
        var checks: [() throws -> Void] = []
        if readsDefinitions { checks.append { _ = try bootDefinitions() } }
        checks.append { try checkLogDirectory() }
        // Certificates are not loaded if a required setting, such as a file name, is missing.
        let hasRequiredSettings = !knownProblems.contains { $0.description.contains(": needs ") }
        if hasRequiredSettings { checks.append { _ = try ServerCertificates(self) } }
        checks.append {
            var logins = broker.logins
            try loginBackends.install(in: &logins, logger: Logger(label: "check") { _ in SwiftLogNoOpLogHandler() })
        }
        // The error about the secret gets no source location, because programs match its exact text.
        return [failure { _ = try peerSecrets() }].compactMap { $0.map { ConfigurationError("\($0)") } }
            + checks.compactMap { failure($0).map { errorWithOrigin("\($0)") } }
    }
}

private func failure(_ check: () throws -> Void) -> (any Error)? {
    do { try check() } catch { return error }
    return nil
}

extension ServerConfiguration {
    /// Checks that the directory of `log.file` exists, without creating the file.
    fileprivate func checkLogDirectory() throws(ConfigurationError) {
        guard let path = log.filePath else { return }
        let directory = URL(fileURLWithPath: path).deletingLastPathComponent().path
        var isDirectory: ObjCBool = false
        guard FileManager.default.fileExists(atPath: directory, isDirectory: &isDirectory), isDirectory.boolValue else {
            throw ConfigurationError("log.file = \(path): there is no directory \(directory)")
        }
    }
}

extension ConfiguredNode {
    var peerAddress: PeerAddress { PeerAddress(host: address.host, port: UInt16(clamping: address.port)) }
}
