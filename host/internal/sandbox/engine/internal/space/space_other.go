//go:build !unix

package space

func New(maximum uint64, _ bool) Space { return &heap{maximum: maximum} }
