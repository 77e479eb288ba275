//go:build !unix

package space

func New(most uint64, _ bool) Space { return &heap{most: most} }
