import CRelease

package enum Release {
    package static let version = String(cString: warren_release())
}
