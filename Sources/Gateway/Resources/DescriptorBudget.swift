/// How many clients a node may serve with the files and sockets that its process may have open.
///
/// The rest is the node's: its log, the other nodes, HTTP, and what the system's libraries open when they please.
/// `libdispatch` ends the process when it cannot.
package enum DescriptorBudget {
    /// What clients leave, a hundred of them included that are let in to be told that there are too many.
    private static let reserve = 300
    /// What HTTP has of that.
    private static let management = 100
    /// What an event loop opens for itself.
    private static let perLoop = 3

    /// The connections to serve at most; 1 at least.
    ///
    /// - Parameters:
    ///   - limit: files and sockets of the process.
    ///   - loops: its event loops, those for HTTP included.
    package static func clients(limit: Int, loops: Int) -> Int {
        // Where that is next to nothing, clients get a quarter, and those who are turned away as much again.
        max(limit - reserve - perLoop * loops, limit / 4, 1)
    }

    /// The connections to serve at most by HTTP, where there are so many clients; 1 at least.
    package static func management(limit: Int, clients: Int) -> Int {
        max(limit - clients - reserve + management, limit / 8, 1)
    }
}
