/// The colours of all reports, which are those of the console. Red is an outage, blue is service, and orange, violet
/// and green are the stages of a failover.
package enum Palette: String, CaseIterable, Sendable {
    case blue, orange, green, violet, red, grey
    case ink, faint, line, panel, ground, good, bad
    case warnGround = "warn-ground"
    case badGround = "bad-ground"

    private var shades: (light: String, dark: String) {
        switch self {
        case .blue: ("#1f6fb5", "#7db8ee")
        case .orange: ("#c8601a", "#f0a070")
        case .green: ("#2a8a55", "#6fcf97")
        case .violet: ("#8a4fb8", "#c9a0f0")
        case .red: ("#c22f4a", "#ff8a9a")
        case .grey: ("#77716a", "#b0a99f")
        case .ink: ("#22201d", "#eeeae4")
        case .faint: ("#615b53", "#b0a99f")
        case .line: ("#ddd8d0", "#3f3b36")
        case .panel: ("#ffffff", "#23211e")
        case .ground: ("#fbfaf8", "#191816")
        case .good: ("#1f6b3a", "#7fd39b")
        case .bad: ("#a81f1f", "#ff9c94")
        case .warnGround: ("#fdf0d2", "#3b2f14")
        case .badGround: ("#fde4e1", "#42201f")
        }
    }

    /// The colour as an SVG attribute value, which has to work without a style sheet too.
    var code: String { shades.light }

    /// Defines each colour as a variable, and makes the attributes of charts follow the dark scheme.
    static var style: Markup {
        var (light, dark): (Markup, Markup) = ("", "")
        var charts: Markup = ""
        for colour in allCases {
            light.add("--\(colour.rawValue): \(colour.code); ")
            dark.add("--\(colour.rawValue): \(colour.shades.dark); ")
            for part in ["fill", "stroke"] where ![.ground, .good, .bad, .warnGround, .badGround].contains(colour) {
                charts.add("[\(part)='\(colour.code)'] { \(part): var(--\(colour.rawValue)) } ")
            }
        }
        return """
            :root { color-scheme: light dark; \(markup: light)}
            @media screen and (prefers-color-scheme: dark) { :root { \(markup: dark)} \(markup: charts)}
            """
    }
}
