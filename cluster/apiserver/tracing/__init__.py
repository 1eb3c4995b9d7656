"""OpenTelemetry tracing of API requests."""
