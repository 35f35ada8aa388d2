"""Times each feature through each interface, with a small input and with one ten times as large.

A scenario builds its input in an empty virtual host, times some operations on it, and checks their results. Requests
are encoded before the clock starts, and most answers are checked after it stops. All clients use the first node.
"""
from . import amqp_messages, amqp_routing, commands, management, protocols, streams, swift_client
from .running import ScenarioRunner
from .scenarios import cases, select
from .table import table

# Importing a module registers its scenarios.
__all__ = ["ScenarioRunner", "amqp_messages", "amqp_routing", "cases", "commands", "management", "protocols", "select",
           "streams", "swift_client", "table"]
