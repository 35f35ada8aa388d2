import Glibc
package import Primitives

/// Marker files with which other commands pause the background load, or keep it running.
package struct LoadControlFiles {
    /// A load that was started implicitly ends after this long without a viewer.
    package static let unwatchedLimit = Interval.seconds(600)

    let pauseFile: String
    /// Exists if the load needs a viewer. Its modification time is that of the viewer's last request.
    let viewerFile: String

    package init(_ cluster: Cluster) {
        pauseFile = cluster.directory + "/load.paused"
        viewerFile = cluster.directory + "/load.watched"
    }

    package var isPaused: Bool { ProcessStatus(identity: Files.text(pauseFile)) != nil }

    /// The load publishes nothing and keeps its messages, until `resume` is called or this process exits.
    package func pause() throws(LocalFailure) {
        try Files.write("\(ProcessStatus(getpid())?.identity ?? "")\n", to: pauseFile)
    }

    package func resume() throws(LocalFailure) { try Files.remove(pauseFile) }

    package func requireViewer(_ isRequired: Bool) throws(LocalFailure) {
        if isRequired { try Files.write("", to: viewerFile) } else { try Files.remove(viewerFile) }
    }

    package func recordViewerRequest() { utimes(viewerFile, nil) }

    package var isUnwatched: Bool {
        guard let lastViewTime = Files.status(viewerFile)?.st_mtim.tv_sec else { return false }
        return time(nil) - lastViewTime >= LoadControlFiles.unwatchedLimit.nanoseconds / 1_000_000_000
    }
}
