import Foundation

/// Finds the program that `warren simulate` runs.
///
/// Packages install `warren-simulator` beside `warren`. In a checkout it is built on first use, and again when `warren`
/// has been rebuilt since.
struct SimulatorLocation {
    private let server = URL(filePath: "/proc/self/exe").resolvingSymlinksInPath()

    /// The path at which an installed simulator is expected.
    var besideServer: String { server.deletingLastPathComponent().appending(path: "warren-simulator").path }

    /// The simulator itself, or the checkout's script that builds it and then runs it. Nil if there is neither.
    var program: String? {
        let installed = FileManager.default.isExecutableFile(atPath: besideServer) ? besideServer : nil
        #if TEST_HOOKS
            if installed == nil || isOutdated, let script { return script }
        #endif
        return installed
    }

    // The packaged server must not depend on the directory in which it was compiled.
    #if TEST_HOOKS
        private let checkout = URL(filePath: #filePath)
            .deletingLastPathComponent().deletingLastPathComponent().deletingLastPathComponent()

        private var isInCheckout: Bool {
            ["release", "debug"].contains {
                checkout.appending(path: ".build/\($0)/warren").resolvingSymlinksInPath() == server
            }
        }

        /// After this executable has been copied to another machine, any user there might own the checkout's path.
        /// A copy therefore trusts the script only if the current user or the copy's owner owns it.
        private var script: String? {
            let path = checkout.appending(path: "Cluster/building/run-simulator").path
            guard let owner = status(of: path)?.st_uid else { return nil }
            return isInCheckout || owner == geteuid() || owner == status(of: server.path)?.st_uid ? path : nil
        }

        /// Whether this is the checkout's own build, and is newer than the simulator beside it.
        private var isOutdated: Bool {
            guard isInCheckout, let own = status(of: server.path), let other = status(of: besideServer) else {
                return false
            }
            return own.st_mtim.tv_sec > other.st_mtim.tv_sec
        }

        private func status(of path: String) -> stat? {
            var status = stat()
            return stat(path, &status) == 0 ? status : nil
        }
    #endif
}
