package main

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"strings"

	"github.com/guesthand/guesthand/abi/guest"
)

const wheelMetadata = `Metadata-Version: 2.1
Name: guesthand
Version: %s
Summary: The client of guesthand, and the SDK and test helpers for its handlers
License: Apache-2.0
Requires-Python: >=3.9
Classifier: Typing :: Typed
`

func wheel(version string) ([]byte, error) {
	info := "guesthand-" + version + ".dist-info/"
	f, err := collect(map[string]string{
		"abi/guest/python/lib/guesthand/*.py":        "guesthand/",
		"abi/guest/python/lib/guesthand/client/*.py": "guesthand/client/",
		"abi/guest/python/lib/guesthand/_kit/*.py":   "guesthand/_kit/",
		"LICENSE": info,
	})
	if err != nil {
		return nil, err
	}
	f["guesthand/py.typed"] = ""
	f[info+"METADATA"] = fmt.Sprintf(wheelMetadata, version)
	f[info+"WHEEL"] = "Wheel-Version: 1.0\nGenerator: guesthand\nRoot-Is-Purelib: true\nTag: py3-none-any\n"
	var record strings.Builder
	for _, name := range f.names() {
		sum := sha256.Sum256([]byte(f[name]))
		fmt.Fprintf(&record, "%s,sha256=%s,%d\n", name, base64.RawURLEncoding.EncodeToString(sum[:]), len(f[name]))
	}
	f[info+"RECORD"] = record.String() + info + "RECORD,,\n"
	return f.zip()
}

func npm(version string) ([]byte, error) {
	f, err := collect(map[string]string{"LICENSE": ""})
	if err != nil {
		return nil, err
	}
	kit, _, err := guest.NodeKit(version)
	if err != nil {
		return nil, err
	}
	for name, text := range kit {
		f[name] = string(text)
	}
	return f.tarGzip("package/")
}

const (
	crateManifest = `[package]
name = "guesthand"
version = "%s"
edition = "2021"
rust-version = "1.63"
description = "The SDK and test helper for guesthand's handlers"
license = "Apache-2.0"

[features]
no_std = []
`
	crateRoot = `//! The SDK for guesthand's handlers. [` + "`sdk`" + `] explains it.
#![cfg_attr(feature = "no_std", no_std)]

#[path = "guesthand.rs"]
pub mod sdk;
pub use sdk::*;

#[cfg(not(any(target_family = "wasm", feature = "no_std")))]
pub mod testing;
`
)

func crate(version string) ([]byte, error) {
	f, err := collect(map[string]string{"abi/guest/rust/*.rs": "src/", "LICENSE": ""})
	if err != nil {
		return nil, err
	}
	f["Cargo.toml"] = fmt.Sprintf(crateManifest, version)
	f["src/lib.rs"] = crateRoot
	return f.tarGzip("guesthand-" + version + "/")
}
