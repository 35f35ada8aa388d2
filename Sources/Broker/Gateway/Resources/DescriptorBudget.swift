/// Derives connection limits from the process's file descriptor limit.
///
/// The remaining descriptors are reserved for the log, peer links, HTTP and system libraries. `libdispatch` aborts the
/// process if it cannot open one.
package enum DescriptorBudget {
    /// Descriptors withheld from clients, including 100 for connections accepted only to be told of the limit.
    private static let reserve = 300
    /// The part of the reserve for HTTP connections.
    private static let management = 100
    /// The descriptors that each event loop uses itself.
    private static let perLoop = 3

    /// Returns the descriptors to withhold so that the cluster can grow from 7 to 31 nodes. Each peer takes three, and
    /// one for each worker. The first 2,048 descriptors are never withheld.
    package static func reserveForGrowth(limit: Int, workers: Int) -> Int {
        min(24 * (3 + workers), max(0, limit - 2_048))
    }

    /// Returns the maximum number of client connections, at least 1.
    ///
    /// - Parameter limit: the process's file descriptor limit.
    /// - Parameter loops: the number of event loops, including those for HTTP.
    package static func clients(limit: Int, loops: Int) -> Int {
        // With a very low limit, clients get a quarter of it, and connections being rejected get another quarter.
        max(limit - reserve - perLoop * loops, limit / 4, 1)
    }

    /// Returns the maximum number of HTTP connections for the given client limit, at least 1.
    package static func management(limit: Int, clients: Int) -> Int {
        max(limit - clients - reserve + management, limit / 8, 1)
    }
}
