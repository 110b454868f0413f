"""How values, differences and past pushes are shown. The CLI and the web UI share it, and so show the same facts."""
