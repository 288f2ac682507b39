package insi

import (
	"fmt"
	"reflect"
	"runtime"
	"strings"
)

const (
	maxErrorBytes  = 1024
	maxEndingBytes = 384
	maxCauseDepth  = 32 // causes may form a cycle
)

// A crash is a panic of the user's function, or the end of its goroutine.
type crash struct {
	text   string
	frames []string // the innermost first
}

func (c *crash) Error() string { return c.text + strings.Join(c.frames, "") }

// stack returns the frames between the deferred function that calls it and the user's function. A
// job keeps only 1 KiB, of which debug.Stack would spend half on the runtime and on arguments.
func stack() (texts []string) {
	library, end := reflect.TypeFor[crash]().PkgPath()+".", 0
	callers := make([]uintptr, 200)
	frames := runtime.CallersFrames(callers[:runtime.Callers(3, callers)])
	for more := true; more; {
		var frame runtime.Frame
		if frame, more = frames.Next(); !strings.HasPrefix(frame.Function, "runtime.") {
			texts = append(texts, fmt.Sprintf("\n%s\n\t%s:%d", frame.Function, frame.File, frame.Line))
			if !strings.HasPrefix(frame.Function, library) {
				end = len(texts)
			}
		}
	}
	return texts[:end]
}

// describeError returns what a job keeps of an error, in up to size bytes. A text that is too long
// still ends with the outermost frames of a crash, or with the deepest cause.
func describeError(err error, size int) string {
	text, ending := fmt.Sprint(err), ""
	if len(text) > size {
		_ = protect(func() error { // a panic in Unwrap must not prevent the nack
			ending = cutText(endingOf(err), maxEndingBytes)
			return nil
		})
	}
	if crashed, ok := err.(*crash); ok {
		if space := size - len(crashed.text); space >= 0 && space < len(ending) {
			ending = "" // a message that fits stays whole
		}
	}
	return cutText(text, size-len(ending)) + ending
}

func endingOf(err error) (ending string) {
	if crashed, ok := err.(*crash); ok { // two frames, because middleware may wrap the handler
		return "\n..." + strings.Join(crashed.frames[max(len(crashed.frames)-2, 0):], "")
	}
	for range maxCauseDepth {
		if err = causeOf(err); err == nil {
			break
		}
		ending = fmt.Sprint("\nCaused by: ", err)
	}
	return ending
}

// causeOf takes the last of several causes, whose text is the first to be cut off.
func causeOf(err error) error {
	switch wrapper := err.(type) {
	case interface{ Unwrap() error }:
		return wrapper.Unwrap()
	case interface{ Unwrap() []error }:
		if causes := wrapper.Unwrap(); len(causes) > 0 {
			return causes[len(causes)-1]
		}
	}
	return nil
}

func cutText(text string, size int) string {
	text = strings.ToValidUTF8(text, "?")
	return strings.ToValidUTF8(text[:min(len(text), size)], "")
}
