import CRelease

package enum Release {
    /// The version that Warren reports to clients and operators.
    package static let version = String(cString: warren_release())
}
