#!/usr/bin/env bash
# Builds lib from src and the npm packages in package-lock.json. Needs Node.js and npm. The result is committed.
# After a change of package.json, run: npm install --ignore-scripts --omit-lockfile-registry-resolved
set -euo pipefail
cd "$(dirname "$0")"
npm ci --silent --ignore-scripts --no-audit --no-fund
rm -rf lib
node --no-warnings build.mjs

# TestBuiltFromSources compares the tree with these sums.
find build.sh *.mjs package*.json src lib -type f | LC_ALL=C sort | xargs sha256sum >SHA256SUMS
