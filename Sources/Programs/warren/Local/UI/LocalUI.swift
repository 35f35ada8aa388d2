import LocalCluster
import Primitives

struct LocalUI {
    private let cluster: Cluster

    init(_ cluster: Cluster) { self.cluster = cluster }

    var url: String { "http://127.0.0.1:\(cluster.ports.ui)/" }

    /// Inserts the relay, so that no click has to restart the nodes, and returns once the page is served.
    func start(isQuiet: Bool = false) async throws {
        _ = try cluster.requireMembers()
        let port = cluster.ports.ui
        guard cluster.ui.isRunning || !LoopbackSocket.isTaken(host: 1, port: port) else {
            throw LocalFailure.failed("port \(port) of the UI is taken")
        }
        try await RelayControl(cluster).insert(isQuiet: isQuiet)
        guard !cluster.ui.isRunning else { return }
        // Without a majority this fails, and the process declares the queue later.
        try? await LocalLoad(cluster).declareQueue()
        try cluster.ui.start(["local", "ui", "--serve"], in: cluster)
        let hasStartedOrExited = Interruption.poll(for: .seconds(20)) {
            !cluster.ui.isRunning || LoopbackSocket.accepts(host: 1, port: port)
        }
        if hasStartedOrExited && cluster.ui.isRunning { return }
        try cluster.ui.stop()
        throw LocalFailure.failed("the UI did not start; see \(cluster.ui.log)")
    }
}
