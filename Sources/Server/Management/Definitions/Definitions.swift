import Authentication
import Foundation
import Gateway
import GatewayHost
import Hummingbird
import ManagementFormat
import NIOCore
import NodeRuntime
import Primitives

/// `/api/definitions`: exports and imports users, virtual hosts and their contents as one document.
struct Definitions {
    let view: NodeView
    let passwordRule: PasswordRule

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        for path in ["definitions", "all-configuration"] {
            group.get(RouterPath(path)) { request, context in
                try context.principal.checkAdministrator()
                let (topology, name) = try await view.read { ($0.topology, $0.clusterName) }
                return try answer(DefinitionsDocument.cluster(topology, name: name), request, context)
            }
            group.post(RouterPath(path)) { request, context in try await importDefinitions(request, context, into: nil)
            }
        }
        group.get("definitions/:vhost") { request, context in
            let vhost = try context.part("vhost")
            try context.principal.checkAdministrator()
            let principal = context.principal
            let topology = try await view.read { $0.topology }
            let record = try VirtualHosts.find(vhost, principal, topology)
            return try answer(DefinitionsDocument.virtualHost(record, topology), request, context)
        }
        group.post("definitions/:vhost") { request, context in
            try await importDefinitions(request, context, into: try context.part("vhost"))
        }
        // A route of its own, because an earlier release would ignore a query parameter and import the document.
        group.post("warren/definitions/check") { request, context -> DefinitionsReport in
            try context.principal.checkAdministrator()
            let definitions = try await read(request, context, into: nil)
            return try await DefinitionsImport(view: view, skipsUnsupported: true).check(definitions)
        }
    }

    /// Renders an export, keeping `2.0` distinct from `2`. `?download=NAME` makes a browser save it as a file.
    private func answer(_ document: JSON, _ request: Request, _ context: ManagementContext) throws -> Response {
        let isUnfiltered = try ListQuery(request).isPlain
        var response =
            isUnfiltered
            ? Response(json: document) : try context.responseEncoder.encode(document, from: request, context: context)
        if let name = request.uri.queryParameters["download"] {
            response.headers[.contentDisposition] = "attachment; filename=\"\(String(name).percentEncoded)\""
        }
        return response
    }

    private func read(
        _ request: Request, _ context: ManagementContext, into vhost: String?
    ) async throws -> ImportedDefinitions {
        let refusal = "definitions must not be larger than"
        let maxValues = try await view.valueLimit()
        var content = Data(
            try await request.bytes(
                context, upTo: ImportedDefinitions.sizeLimit, valueLimit: maxValues, refusal: refusal))
        if let type = request.headers[.contentType], let form = MultipartForm(contentType: type) {
            guard let file = form.field("file", in: content) else {
                throw HTTPError(.badRequest, message: "the form has no field 'file'")
            }
            content = file
        }
        return try ImportedDefinitions(
            content, into: vhost, by: context.principal.name, passwordRule: passwordRule, valueLimit: maxValues)
    }

    private func importDefinitions(_ request: Request, _ context: ManagementContext, into vhost: String?) async throws
        -> Response
    {
        let principal = context.principal
        try principal.checkAdministrator()
        if let vhost { _ = try await view.read { try VirtualHosts.find(vhost, principal, $0) } }
        let definitions = try await read(request, context, into: vhost)
        let skipParameter = request.uri.queryParameters.get(Queries.skipUnsupported)
        let report: DefinitionsReport
        do {
            report = try await DefinitionsImport(view: view, skipsUnsupported: skipParameter == "true").run(definitions)
        } catch let refused as DefinitionsRefused {
            // Suggest skipping only for several errors. A client that sent the parameter may be the CLI, not a URL.
            let option = skipParameter == nil ? "?\(Queries.skipUnsupported)=true" : Queries.skipUnsupported
            let advice = refused.refusals.count > 1 ? ". Use \(option) to import everything else" : ""
            throw HTTPError(.badRequest, message: "\(refused)\(advice)")
        }
        // RabbitMQ's tools expect no body. A client that sends the parameter knows Warren's API and gets the report.
        guard skipParameter != nil else { return .changed(isNew: false, warnings: report.kept, context) }
        context.log(warnings: report.kept)
        return try context.responseEncoder.encode(report, from: request, context: context)
    }
}
