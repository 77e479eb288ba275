"""An app that only the settings name."""
