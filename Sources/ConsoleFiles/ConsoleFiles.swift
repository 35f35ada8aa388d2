/// The files of the web console, which are part of the program. They are a module of their own because the optimizer
/// takes a minute for them among other code and seconds for them alone.
package enum ConsoleFiles {
    /// The page itself.
    package static let page = PackageResources.index_html
    /// What the page loads, by name.
    package static let parts: [String: [UInt8]] = [
        "console.css": PackageResources.console_css, "console.js": PackageResources.console_js,
        "page.js": PackageResources.page_js, "api.js": PackageResources.api_js,
        "overview.js": PackageResources.overview_js, "queues.js": PackageResources.queues_js,
        "exchanges.js": PackageResources.exchanges_js, "clients.js": PackageResources.clients_js,
        "nodes.js": PackageResources.nodes_js, "events.js": PackageResources.events_js,
        "traces.js": PackageResources.traces_js, "access.js": PackageResources.access_js,
    ]
}
