"""What a push would change, and which workers it would affect.

Results are structs with secrets masked. They serialize to JSON, so that the CLI and the web UI show the same facts.
"""

from tars_settings.fleet.preview.caveats import describe_caveats, summarize_impact
from tars_settings.fleet.preview.prediction import KEEPING_KINDS
from tars_settings.fleet.preview.preview import diff_plan, preview_plan, with_plans

__all__ = ["KEEPING_KINDS", "describe_caveats", "diff_plan", "preview_plan", "summarize_impact", "with_plans"]
