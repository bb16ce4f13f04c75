package tester

// The course's annotations go to its tester, which does not run here.

func Annotate(tag, summary, details string)                             {}
func AnnotatePoint(tag, summary, details string)                        {}
func AnnotatePointColor(tag, summary, details, colour string)           {}
func AnnotateInfo(summary, details string)                              {}
func AnnotateInterval(tag string, start int64, summary, details string) {}
func AnnotateContinuous(tag, summary, details string)                   {}
func AnnotateContinuousEnd(tag string)                                  {}
func GetAnnotateTimestamp() int64                                       { return 0 }
