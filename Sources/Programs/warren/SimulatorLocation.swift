import Foundation
import Primitives

/// Finds the program that `warren simulate` runs.
///
/// Packages install `warren-simulator` beside `warren`. In a checkout, a script builds it on first use and after the
/// sources have changed.
struct SimulatorLocation {
    private let serverExecutable = URL(filePath: "/proc/self/exe").resolvingSymlinksInPath()

    var besideServer: String { serverExecutable.deletingLastPathComponent().appending(path: "warren-simulator").path }

    /// Returns the command that runs the simulator, or the checkout's script that builds it first, or else nil.
    func findCommand() -> [String]? {
        let installedCommand = FileManager.default.isExecutableFile(atPath: besideServer) ? [besideServer] : nil
        // The packaged server must not depend on the directory in which it was compiled.
        #if TEST_HOOKS
            let checkout = URL(filePath: #filePath).deletingLastPathComponent()
                .deletingLastPathComponent().deletingLastPathComponent().deletingLastPathComponent()
            let script = checkout.appending(path: "Cluster/building/run-simulator").path
            guard let scriptOwner = owner(of: script) else { return installedCommand }
            let isDebug = BuildKind.current == .debug
            let command = isDebug ? [script, "--debug"] : [script]
            let builtExecutable = checkout.appending(path: isDebug ? ".build/debug/warren" : ".build/release/warren")
            if builtExecutable.resolvingSymlinksInPath() == serverExecutable { return command }
            // This executable may have been copied to another machine, where any user might own the checkout's path.
            if installedCommand == nil, scriptOwner == geteuid() || scriptOwner == owner(of: serverExecutable.path) {
                StandardError.write("warren: \(besideServer) is missing; using the sources in \(checkout.path) instead")
                return command
            }
        #endif
        return installedCommand
    }

    private func owner(of path: String) -> uid_t? {
        var status = stat()
        return stat(path, &status) == 0 ? status.st_uid : nil
    }
}
