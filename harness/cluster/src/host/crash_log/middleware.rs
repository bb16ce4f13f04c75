//! Reads the reports of the recovery middleware of gin and chi, which print stacks in their own forms.

/// chi indents its first line by one space.
pub(super) const CHI: &str = " panic: ";

/// The panic and the function that raised it, as Go's runtime would print them.
pub(super) fn as_panic(report: &[String]) -> Option<Vec<String>> {
    let (message, function) = match report[0].strip_prefix(CHI) {
        Some(message) => {
            let marked = report[1..].iter().take(3).find_map(|it| it.strip_prefix(" -> "));
            (message, marked?.trim())
        }
        None if report[0].contains("[Recovery]") => of_gin(report)?,
        None => return None,
    };
    let stack = format!("panic: {message}\ngoroutine 0 [running]:\n{function}()\n\t?");
    Some(stack.lines().map(str::to_owned).collect())
}

/// The message follows the request. Each frame is `FILE:LINE (ADDRESS)`, and then `FUNCTION: SOURCE`.
fn of_gin(report: &[String]) -> Option<(&str, &str)> {
    let first = report.iter().position(|it| it.contains(".go:") && it.contains(" (0x"))?;
    let mut frames = report[first..].as_chunks().0.iter();
    let [_, call] = frames.find(|[file, _]| !file.contains("runtime/"))?;
    Some((&report[first.checked_sub(1)?], call.strip_prefix('\t')?.split(':').next()?))
}
