//! Escape sequences in EDN strings.

pub(super) fn unescaped(text: &str) -> Result<String, String> {
    let mut out = String::with_capacity(text.len());
    let mut rest = text.chars();
    while let Some(c) = rest.next() {
        if c != '\\' {
            out.push(c);
            continue;
        }
        out.push(match rest.next() {
            Some('n') => '\n',
            Some('t') => '\t',
            Some('r') => '\r',
            Some('b') => '\u{8}',
            Some('f') => '\u{c}',
            Some(same @ ('"' | '\\' | '/')) => same,
            Some('u') => {
                let high = hex4(&mut rest)?;
                let mut units = vec![high];
                if (0xd800..0xdc00).contains(&high) {
                    if !(rest.next() == Some('\\') && rest.next() == Some('u')) {
                        return Err("an unpaired surrogate".to_owned());
                    }
                    units.push(hex4(&mut rest)?);
                }
                let decoded: Vec<char> = char::decode_utf16(units).flatten().collect();
                let [c] = decoded[..] else { return Err("an unpaired surrogate".to_owned()) };
                c
            }
            other => {
                let other = other.map_or_else(String::new, |c| c.escape_default().to_string());
                return Err(format!("unknown escape `\\{other}`"));
            }
        });
    }
    Ok(out)
}

fn hex4(rest: &mut std::str::Chars<'_>) -> Result<u16, String> {
    let text = rest.as_str();
    let digits = text.get(..4).filter(|digits| digits.bytes().all(|b| b.is_ascii_hexdigit()));
    let digits = digits.ok_or("`\\u` needs four hexadecimal digits")?;
    *rest = text[4..].chars();
    u16::from_str_radix(digits, 16).map_err(|error| error.to_string())
}
