//! The replies that count as an acknowledgement or as absence, and the fields of maps.

use checker::value::Value;

fn edn(text: &str) -> Value {
    Value::Other(text.into())
}

#[test]
fn only_known_words_acknowledge_or_mean_absence() {
    for (value, acknowledges, is_absent) in [
        (Value::text("OK"), true, false),
        (edn(":done"), true, false),
        (true.into(), true, false),
        (false.into(), false, true),
        (edn(":not-found"), false, true),
        (Value::text("error"), false, false),
        (edn("1.5"), false, false),
    ] {
        assert_eq!(value.is_acknowledgement(), acknowledges, "{value}");
        assert_eq!(value.may_be_nothing(), is_absent, "{value}");
    }
}

#[test]
fn different_lists_differ_in_more_than_their_type() {
    assert!(Value::Int(1).differs_only_in_type(&"1".into()));
    assert!(!Value::list([1.into()]).differs_only_in_type(&Value::list([2.into()])));
}

#[test]
fn a_field_is_found_by_its_name() {
    for (map, expected) in [
        (r#"{"a" : 1, "b" : 2}"#, Some(2.into())),
        ("{:a ##Inf, :b 2}", Some(2.into())),
        (r#"{"b":"\ud83d\ude00"}"#, Some("\u{1f600}".into())),
        (r#"{"b":"\ud83d\ue000"}"#, None),
        ("{:a 1}", None),
        ("{:b 2", None),
    ] {
        assert_eq!(edn(map).field("b"), expected, "{map}");
    }
}
