//go:build ignore

// This file takes the place of golang.org/x/sys/unix. Loggers ask that package whether they write to a terminal, and must get an
// answer instead of a refusal. A handler has no terminal.
package unix

import "syscall"

// The requests, with their numbers on Linux.
const (
	TCGETS     = 0x5401
	TIOCGWINSZ = 0x5413
)

type Termios struct{}

type Winsize struct{ Row, Col, Xpixel, Ypixel uint16 }

func IoctlGetTermios(int, uint) (*Termios, error) { return nil, syscall.ENOTTY }
func IoctlGetWinsize(int, uint) (*Winsize, error) { return nil, syscall.ENOTTY }
