package whitewater;

import java.math.BigDecimal;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.StringJoiner;
import java.util.TreeMap;
import java.util.regex.Pattern;

/** JSON as Map, List, String, BigDecimal, Boolean and null. */
public final class Json {
    private static final int MAX_DEPTH = 256;
    private static final Pattern NUMBER = Pattern.compile("-?(0|[1-9]\\d*)(\\.\\d+)?([eE][-+]?\\d+)?");

    private final String text;
    private int at;

    private Json(String text) {
        this.text = text;
    }

    /** Parses an object, or throws IllegalArgumentException. */
    public static Map<?, ?> parse(String text) {
        var parser = new Json(text);
        parser.expect("{");
        Map<?, ?> object = parser.object(0);

        parser.skipSpace();
        if (parser.at < text.length()) throw parser.expected("the end");
        return object;
    }

    /** Parses an object in UTF-8, such as a log entry's payload. */
    public static Map<?, ?> parse(byte[] bytes) {
        return parse(new String(bytes, StandardCharsets.UTF_8));
    }

    /** Encodes a value in ASCII, with sorted keys, so that equal values have equal encodings. */
    public static String encode(Object value) {
        if (value instanceof Map<?, ?> map) {
            var members = new StringJoiner(",", "{", "}");
            for (var member : new TreeMap<Object, Object>(map).entrySet()) {
                members.add(quote(member.getKey().toString()) + ":" + encode(member.getValue()));
            }
            return members.toString();
        }

        if (value instanceof Collection<?> list) {
            var elements = new StringJoiner(",", "[", "]");
            for (Object element : list) elements.add(encode(element));
            return elements.toString();
        }

        boolean isLiteral = value == null || value instanceof Number || value instanceof Boolean;
        return isLiteral ? String.valueOf(value) : quote(value.toString());
    }

    /** Encodes a value as a line, which can also serve as a log entry's payload. */
    public static byte[] bytes(Object value) {
        return (encode(value) + "\n").getBytes(StandardCharsets.UTF_8);
    }

    private static String quote(String text) {
        var quoted = new StringBuilder("\"");
        for (char c : text.toCharArray()) {
            if (c < ' ' || c > '~') quoted.append("\\u").append(HexFormat.of().toHexDigits(c));
            else quoted.append(c == '"' || c == '\\' ? "\\" : "").append(c);
        }
        return quoted.append('"').toString();
    }

    private Object value(int depth) {
        if (depth > MAX_DEPTH) throw expected("less nesting");
        if (accept("{")) return object(depth);
        if (accept("[")) return array(depth);
        if (accept("\"")) return string();
        if (accept("true")) return true;
        if (accept("false")) return false;
        if (accept("null")) return null;

        var number = NUMBER.matcher(text).region(at, text.length());
        if (!number.lookingAt()) throw expected("a value");
        at = number.end();
        return new BigDecimal(number.group());
    }

    private Map<?, ?> object(int depth) {
        var members = new TreeMap<String, Object>();
        while (!accept("}")) {
            if (!members.isEmpty()) expect(",");
            expect("\"");
            String key = string();
            expect(":");
            members.put(key, value(depth + 1));
        }
        return members;
    }

    private List<?> array(int depth) {
        var elements = new ArrayList<Object>();
        while (!accept("]")) {
            if (!elements.isEmpty()) expect(",");
            elements.add(value(depth + 1));
        }
        return elements;
    }

    private String string() {
        var string = new StringBuilder();
        for (char c = next(); c != '"'; c = next()) string.append(c == '\\' ? escape() : c);
        return string.toString();
    }

    private char escape() {
        char c = next();
        if (c == 'u') return (char) HexFormat.fromHexDigits("" + next() + next() + next() + next());

        int position = "\"\\/bfnrt".indexOf(c);
        if (position < 0) throw expected("an escape sequence");
        return "\"\\/\b\f\n\r\t".charAt(position);
    }

    private char next() {
        if (at == text.length() || text.charAt(at) < ' ') throw expected("the rest of a string");
        return text.charAt(at++);
    }

    private void skipSpace() {
        while (at < text.length() && " \t\r\n".indexOf(text.charAt(at)) >= 0) at++;
    }

    private boolean accept(String token) {
        skipSpace();
        boolean matches = text.startsWith(token, at);
        if (matches) at += token.length();
        return matches;
    }

    private void expect(String token) {
        if (!accept(token)) throw expected(token);
    }

    private IllegalArgumentException expected(String what) {
        return new IllegalArgumentException("invalid JSON: expected " + what + " at offset " + at);
    }
}
