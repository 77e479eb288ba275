"""Each message finds the memory of the start, so Powertools would count each as a cold start. The host starts a module
ahead of its messages, as Lambda does with provisioned concurrency, for which Powertools counts none."""

from types import ModuleType

from _packages import Execute


def warm(module: ModuleType, execute: Execute) -> None:
    """AWS_LAMBDA_INITIALIZATION_TYPE would do the same, but also make Powertools ask Lambda's metadata service."""
    execute(module)
    vars(module)["is_cold_start"] = False


adapters = {
    "aws_lambda_powertools.logging.logger": warm,
    "aws_lambda_powertools.metrics.provider.cold_start": warm,
    "aws_lambda_powertools.tracing.tracer": warm,
}
