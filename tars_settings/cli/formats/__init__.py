"""The text formats that commands read and write: `KEY=VALUE` arguments, value files and Prometheus metrics."""
