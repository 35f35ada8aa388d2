/// The files of the web console, which are part of the program. They are a module of their own because the optimizer
/// takes a minute for them among other code and seconds for them alone.
package enum ConsoleFiles {
    /// The page itself.
    package static let page = PackageResources.index_html
    /// What the page loads, by name.
    package static let parts: [String: [UInt8]] = [
        "access.js": PackageResources.access_js,
        "address.js": PackageResources.address_js,
        "api.js": PackageResources.api_js,
        "bindings.js": PackageResources.bindings_js,
        "chart.js": PackageResources.chart_js,
        "clients.js": PackageResources.clients_js,
        "console.css": PackageResources.console_css,
        "console.js": PackageResources.console_js,
        "consumers.js": PackageResources.consumers_js,
        "definitions.js": PackageResources.definitions_js,
        "dom.js": PackageResources.dom_js,
        "events.js": PackageResources.events_js,
        "exchanges.js": PackageResources.exchanges_js,
        "failovers.js": PackageResources.failovers_js,
        "format.js": PackageResources.format_js,
        "forms.js": PackageResources.forms_js,
        "history.js": PackageResources.history_js,
        "lists.js": PackageResources.lists_js,
        "live.js": PackageResources.live_js,
        "lost.js": PackageResources.lost_js,
        "messages.js": PackageResources.messages_js,
        "nodes.js": PackageResources.nodes_js,
        "overview.js": PackageResources.overview_js,
        "page.js": PackageResources.page_js,
        "pairs.js": PackageResources.pairs_js,
        "policies.js": PackageResources.policies_js,
        "preview.js": PackageResources.preview_js,
        "publish.js": PackageResources.publish_js,
        "queue.js": PackageResources.queue_js,
        "queues.js": PackageResources.queues_js,
        "replicas.js": PackageResources.replicas_js,
        "session.js": PackageResources.session_js,
        "settings.js": PackageResources.settings_js,
        "timeline.js": PackageResources.timeline_js,
        "traces.js": PackageResources.traces_js,
    ]
}
