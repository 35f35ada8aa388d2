/// How an executable was compiled. Measurements report it, because it affects the results.
package enum BuildKind: String, Sendable {
    /// Every module is optimized: `swift build -c release`, and the packages.
    case full
    /// Only the message path is optimized: the default of `Cluster/build`.
    case quick
    /// Only a few small modules are optimized: the first build of `Cluster/demo`.
    case demo
    /// Nothing is optimized: `swift build`.
    case debug

    package static var current: BuildKind {
        #if DEBUG
            .debug
        #elseif DEMO_BUILD
            .demo
        #elseif QUICK_BUILD
            .quick
        #else
            .full
        #endif
    }

    /// Names the kind, and the command that makes a faster build.
    ///
    /// - Parameter subject: the program, as the beginning of a sentence.
    package func remark(on subject: String = "The broker") -> String {
        let start = "\(subject) is a \(self) build"
        return switch self {
        case .full: "\(start)."
        case .quick: "\(start), which optimizes the message path, but not TLS and HTTP."
        case .demo, .debug: "\(start), which is slow. 'Cluster/build --quick' makes a faster one."
        }
    }
}
