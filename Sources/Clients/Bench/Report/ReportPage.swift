import ManagementFormat

/// A self-contained HTML report. The verdict and whatever is added before the first section make up the first screen,
/// and the sections are folded. The page has no scripts and loads nothing.
package struct ReportPage: Sendable {
    private let title: String
    private let result: String
    private let isClean: Bool
    private var body: Markup = ""
    private var isInSection = false

    private static let listLimit = 50

    package init(title: String, result: String, isClean: Bool) {
        self.title = title
        self.result = result
        self.isClean = isClean
    }

    package mutating func metrics(_ metrics: [KeyMetric]) {
        body.add("<div class=\"figures\">")
        for metric in metrics {
            guard metric.values.isEmpty else {
                body.add("<div>\(metric.label)")
                for (run, value) in metric.values { body.add("<p><b>\(value)</b> <span>\(run)</span></p>") }
                body.add("</div>")
                continue
            }
            let style = (metric.isBad ? "bad" : "") + (metric.value.count > 12 ? " long" : "")
            body.add("<div>\(metric.label)<b class=\"\(style)\">\(metric.value)</b><span>\(metric.note)</span></div>")
        }
        body.add("</div>\n")
    }

    /// - Parameter id: the target of links. It is inside the section, so that following one unfolds it.
    package mutating func section(_ heading: String, id: String? = nil, isOpen: Bool = false) {
        if isInSection { body.add("</details>\n") }
        isInSection = true
        body.add("<details class=\"section\"\(isOpen ? " open" : "")><summary><h2>\(heading)</h2></summary>\n")
        if let id { body.add("<div id=\"\(id)\" class=\"target\"></div>") }
    }

    package mutating func subheading(_ text: String) { body.add("<h3>\(text)</h3>\n") }

    package mutating func paragraph(_ text: String) { body.add("<p>\(text)</p>\n") }

    package mutating func code(_ text: String) { body.add("<pre><code>\(text)</code></pre>\n") }

    package mutating func warning(_ text: String) { body.add("<p class=\"warning\">\(text)</p>\n") }

    /// Adds a box with a sentence, its details, and links.
    package mutating func finding(
        _ text: String, code: String, rows: [(name: String, text: String)], links: [(text: String, target: String)]
    ) {
        body.add("<div class=\"finding\"><code>\(code)</code><h3>\(text)</h3><dl>")
        for row in rows { body.add("<dt>\(row.name)</dt><dd>\(row.text)</dd>") }
        body.add("</dl><p>")
        for link in links { body.add("<a href=\"\(link.target)\">\(link.text)</a> ") }
        body.add("</p></div>\n")
    }

    /// Adds a list, unless it is empty. A long list is cut short.
    package mutating func list(_ items: [String], isWarning: Bool = false) {
        guard !items.isEmpty else { return }
        body.add("<ul class=\"\(isWarning ? "bad" : "")\">")
        for item in items.prefix(Self.listLimit) { body.add("<li>\(item)</li>") }
        if items.count > Self.listLimit { body.add("<li>\((items.count - Self.listLimit).withCommas) more</li>") }
        body.add("</ul>\n")
    }

    /// Adds charts in one row.
    ///
    /// - Parameter summary: if given, the charts are collapsed under this line.
    package mutating func charts(_ charts: [Chart], collapsedUnder summary: String? = nil) {
        if let summary { body.add("<details><summary>\(summary)</summary>") }
        body.add("<div class=\"charts\">")
        for chart in charts {
            body.add("<figure><figcaption>\(chart.caption)</figcaption>\(markup: chart.markup)</figure>\n")
        }
        body.add("</div>\n")
        if summary != nil { body.add("</details>\n") }
    }

    /// Adds a table whose first row is the header and whose first `labels` columns are text.
    ///
    /// - Parameter summary: if given, the table is collapsed under this line.
    package mutating func table(_ rows: [[String]], labels: Int = 1, collapsedUnder summary: String? = nil) {
        guard !rows.isEmpty else { return }
        if let summary { body.add("<details><summary>\(summary)</summary>") }
        body.add("<div class=\"table\"><table>\n")
        for (number, row) in rows.enumerated() {
            let tag = number == 0 ? "th" : "td"
            body.add("<tr>")
            for (column, cell) in row.enumerated() {
                let style = cell.count < 14 ? "text short" : "text"
                body.add(column < labels ? "<\(tag) class=\"\(style)\">" : "<\(tag)>")
                body.add("\(cell)</\(tag)>")
            }
            body.add("</tr>\n")
        }
        body.add("</table></div>\n")
        if summary != nil { body.add("</details>\n") }
    }

    /// Adds the section that accounts for every message. All accounts must have the same lines.
    package mutating func accounts(_ columns: [(heading: String, account: MessageAccount)], explanation: String) {
        guard let lines = columns.first?.account.lines else { return }
        section("What happened to every message")
        paragraph("Each bold line is the sum of the indented lines below it. " + explanation)
        body.add("<div class=\"table\"><table class=\"account\">\n<tr><th></th>")
        for column in columns { body.add("<th>\(column.heading)</th>") }
        body.add("</tr>\n")
        for (number, line) in lines.enumerated() {
            body.add("<tr class=\"\(line.role.rawValue)\"><td class=\"text\">\(line.label)</td>")
            for column in columns {
                let count = column.account.lines[number].count
                let style = !line.isViolation ? "" : count > 0 ? "bad" : "good"
                body.add("<td class=\"\(style)\">\(count.withCommas)</td>")
            }
            body.add("</tr>\n")
        }
        body.add("</table></div>\n")
    }

    /// - Parameter runInfo: the broker and the load, for the last section; nil if nothing was measured on this machine.
    package consuming func html(runInfo: [(name: String, value: String)]?, environment: RunEnvironment) -> String {
        if runInfo != nil { section("Conditions") }
        var conditions: Markup = ""
        for row in runInfo.map({ $0 + environment.runInfo }) ?? [] {
            conditions.add("<dt>\(row.name)</dt><dd>\(row.value)</dd>\n")
        }
        let style = isClean ? "passed" : result.hasPrefix("UNKNOWN") ? "failed unknown" : "failed"
        let page: Markup = """
            <!doctype html>
            <html lang="en"><head><meta charset="utf-8">
            <meta name="viewport" content="width=device-width, initial-scale=1">
            <meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'">
            <title>\(title), \(environment.date)</title>
            <style>\(markup: Palette.style)\(markup: Self.style)</style></head><body>
            <header><h1>\(title)</h1><p>Warren · \(environment.date)</p></header>
            <p class="result \(style)">\(markup: headline)</p>
            \(markup: body)<dl>\(markup: conditions)<dt>Command</dt><dd><code>\(environment.command)</code></dd></dl>
            </details></body></html>

            """
        return page.source
    }

    /// The result, in which no line ends between a number and its unit.
    private var headline: Markup {
        var (markup, rest): (Markup, Substring) = ("", result[...])
        while let time = rest.firstRange(of: #/[0-9][0-9.,]* (?:ms|s|min)\b/#) {
            markup.add("\(String(rest[..<time.lowerBound]))<span>\(String(rest[time]))</span>")
            rest = rest[time.upperBound...]
        }
        return "\(markup: markup)\(String(rest))"
    }

    private static let style: Markup = """
        body { font: 15px/1.45 system-ui, sans-serif; color: var(--ink); background: var(--ground); max-width: 1066px;
          margin: 16px auto 48px; padding: 0 16px; overflow-wrap: break-word; print-color-adjust: exact }
        header { display: flex; flex-wrap: wrap; gap: 0 16px; align-items: baseline; justify-content: space-between }
        header p, dt, .figures span { color: var(--faint); margin: 0 }
        h1 { font-size: 22px; margin: 0 }
        h2 { font-size: 16px; display: inline }
        h3 { font-size: 15px; margin: 20px 0 4px; break-after: avoid }
        p { margin: 8px 0 }
        .result, .figures div, figure, .section { background: var(--panel); border: 1px solid var(--line);
          border-radius: 6px; padding: 10px 12px }
        .result { font-size: 19px; font-weight: 600; margin: 10px 0; border-left: 6px solid var(--green) }
        .failed { background: var(--bad-ground); border-left-color: var(--red) }
        .unknown { background: var(--warn-ground); border-left-color: var(--orange) }
        .finding { background: var(--panel); border: 1px solid var(--line); border-left: 6px solid var(--red);
          border-radius: 6px; padding: 8px 12px; margin: 10px 0; break-inside: avoid }
        .finding h3, .finding dl, .finding p { margin: 4px 0 } .finding code { color: var(--bad) }
        a { color: var(--blue); margin-right: 12px } .target { scroll-margin-top: 60px }
        .warning { background: var(--warn-ground); padding: 8px 12px; border-radius: 6px }
        .figures { display: grid; grid-auto-flow: column; grid-auto-columns: minmax(0, 1fr); gap: 10px }
        .figures b { display: block; font-size: 40px; line-height: 48px }
        .figures .long { font-size: 28px }
        .figures span { font-size: 13px }
        .figures p { margin: 0 } .figures p b { display: inline; font-size: 26px; line-height: 1.25 }
        .charts { display: flex; flex-wrap: wrap; gap: 10px; margin: 10px 0; break-inside: avoid }
        figure { flex: 1 1 300px; margin: 0 }
        figcaption { font-size: 13px; font-weight: 600; margin-bottom: 4px }
        .section { margin: 6px 0 }
        .section figure { border: 0; padding: 0 }
        svg { display: block; width: 100% }
        svg.phone { display: none; max-width: 420px }
        .table { overflow-x: auto; margin: 10px 0 }
        table { border-collapse: collapse; min-width: 60%; font-size: 14px; font-variant-numeric: tabular-nums }
        th, td { padding: 4px 10px; text-align: right; border-bottom: 1px solid var(--line) }
        td:not(.text), td.short { white-space: nowrap }
        th { vertical-align: bottom; white-space: pre-line; border-bottom-color: var(--grey); font-size: 13px }
        tr, dl, .account { break-inside: avoid }
        .text { text-align: left }
        .total td { font-weight: 700; background: var(--ground) }
        .part .text { padding-left: 28px }
        .good { color: var(--good) }
        .bad { color: var(--bad); font-weight: 700 }
        summary { cursor: pointer }
        dl { display: grid; grid-template-columns: max-content minmax(0, 1fr); gap: 4px 24px }
        dd { margin: 0 }
        code { font-size: 13px } pre { overflow-x: auto } .result span { white-space: nowrap }
        @media screen and (max-width: 900px) {
          body { padding: 0 8px } svg.full { display: none } svg.phone { display: block }
          .result { font-size: 16px } th, td { padding: 4px 6px }
          .figures { gap: 6px; font-size: 13px } .figures div, figure, .section { padding: 8px }
          .figures b { font-size: 22px; line-height: 1.3 } .figures .long { font-size: 16px }
          .figures p b { display: block; font-size: 17px }
          .figures span { font-size: 12px } dl { display: block } dd { margin-bottom: 8px }
        }
        @media print {
          body { margin: 0; font-size: 12px } table, th { font-size: 10px } th, td { padding: 3px 5px }
          .section::details-content { content-visibility: visible }
        }
        """
}
