/// How the running executable was compiled. Benchmarks report it, because it affects their figures.
package enum BuildKind: String, Sendable {
    /// Every module is optimized: `swift build -c release`, and the packages.
    case full
    /// Only the message path is optimized: the default of `Cluster/build`.
    case quick
    /// Nothing is optimized: `swift build`.
    case debug

    /// The kind of this executable.
    package static var current: BuildKind {
        #if DEBUG
            .debug
        #elseif QUICK_BUILD
            .quick
        #else
            .full
        #endif
    }
}
