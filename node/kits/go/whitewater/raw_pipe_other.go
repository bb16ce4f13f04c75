//go:build !linux

package whitewater

import (
	"io"
	"os"
)

// lockstepPipes lets a program compile where whitewater does not run.
func lockstepPipes() (io.Reader, io.Writer) { return os.Stdin, os.Stdout }
