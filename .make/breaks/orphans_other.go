//go:build !linux

package main

// Only on Linux can a process adopt its descendants. Elsewhere, a server that has left the tests' process group outlives a hang.

func adoptOrphans() {}

func killOrphans() {}
