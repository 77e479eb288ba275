#!/usr/bin/env bash
# Builds ../lib from src and the npm packages in package.json. Needs Node.js and npm. The result is committed.
set -euo pipefail
cd "$(dirname "$0")"
npm install --silent --ignore-scripts --no-package-lock
rm -rf ../lib
node --no-warnings build.mjs

# TestBuiltFromSources in docs/ compares the tree with these sums.
find build.sh *.mjs package.json src ../lib -type f | LC_ALL=C sort | xargs sha256sum >SHA256SUMS
