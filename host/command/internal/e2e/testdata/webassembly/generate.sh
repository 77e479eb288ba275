#!/bin/sh
# Writes Prisma's client, without telemetry and without the download of an engine.
CHECKPOINT_DISABLE=1 PRISMA_SCHEMA_ENGINE_BINARY=/bin/sh exec node_modules/.bin/prisma generate --no-hints
