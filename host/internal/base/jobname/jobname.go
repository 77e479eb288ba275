// Package jobname matches jobs against the entries of tokens, where a final * stands for any rest of a name.
package jobname

import "strings"

// Prefix returns the beginning that a pattern asks for. ok is false if the pattern is the name of one job.
func Prefix(pattern string) (prefix string, ok bool) { return strings.CutSuffix(pattern, "*") }

// Matches reports whether a pattern covers a job. No pattern covers "", which stands for all jobs of a queue.
func Matches(pattern, job string) bool {
	prefix, ok := Prefix(pattern)
	return job != "" && (pattern == job || (ok && strings.HasPrefix(job, prefix)))
}
