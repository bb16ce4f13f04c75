//! Generates the class that the sites of one jar or directory call:
//!
//! ```java
//! public final class WhitewaterSites {
//!     private static boolean isLoaded;
//!     static { try { System.load(LIBRARY); isLoaded = true; } catch (Throwable ignored) {} }
//!     public static void hit(int number) { if (isLoaded) site(number); }
//!     private static native void site(int number);
//! }
//! ```
//!
//! It lies beside the classes that call it, so their class loader and their module find it. The load
//! fails under a security manager, and in a second class loader. The classes then run without sites.

use super::bytecode::{INVOKESTATIC, LDC_W};
use super::class_file::{
    Attribute, CLASS, FIELD, MAGIC, METHOD, Member, Pool, Result, STRING, put, put_attributes,
    put_members,
};

/// The start of its simple name.
pub(super) const NAME: &str = "WhitewaterSites";
pub(super) const HIT: &str = "hit";
pub(super) const NATIVE: &str = "site";
/// The descriptor of both methods.
pub(super) const DESCRIPTOR: &str = "(I)V";

/// The minor and major version of Java 8.
const VERSION: [u16; 2] = [0, 52];
const PUBLIC_FINAL_SUPER_SYNTHETIC: u16 = 0x1031;
const PUBLIC_STATIC: u16 = 0x9;
const PRIVATE_STATIC: u16 = 0xa;
const STATIC: u16 = 0x8;
const PRIVATE_STATIC_NATIVE: u16 = 0x10a;

const ICONST_1: u8 = 4;
const ILOAD_0: u8 = 26;
const POP: u8 = 87;
const IFEQ: u8 = 153;
const RETURN: u8 = 177;
const GETSTATIC: u8 = 178;
const PUTSTATIC: u8 = 179;

/// Whether a line of a log says that a class loader did not find this class.
pub fn misses_helper(line: &str) -> bool {
    line.contains(NAME) && ["NoClassDefFound", "ClassNotFound"].iter().any(|it| line.contains(it))
}

pub(super) fn class(name: &str, library: &str) -> Result<Vec<u8>> {
    let mut pool = Pool::empty();
    let is_loaded = pool.add_member(FIELD, [name, "isLoaded", "Z"])?;
    let site = pool.add_member(METHOD, [name, NATIVE, DESCRIPTOR])?;
    let load = pool.add_member(METHOD, ["java/lang/System", "load", "(Ljava/lang/String;)V"])?;
    let (path, throwable) =
        (pool.add_named(STRING, library)?, pool.add_named(CLASS, "java/lang/Throwable")?);
    let with = |opcode: u8, operand: u16| [&[opcode][..], &operand.to_be_bytes()].concat();

    // The handler is at offset 11, and its frame has the exception on the stack.
    let loading =
        [with(LDC_W, path), with(INVOKESTATIC, load), vec![ICONST_1], with(PUTSTATIC, is_loaded)];
    let instructions = [loading.concat(), vec![RETURN, POP, RETURN]].concat();
    let frame = [vec![64 + 11], with(7, throwable)].concat();
    let initializer = code(&mut pool, &instructions, &[[0, 10, 11, throwable]], &frame)?;

    // The branch leads to offset 10, whose frame is that of the entry.
    let calling =
        [with(GETSTATIC, is_loaded), with(IFEQ, 7), vec![ILOAD_0], with(INVOKESTATIC, site)];
    let hit = code(&mut pool, &[calling.concat(), vec![RETURN]].concat(), &[], &[10])?;

    let mut member = |flags, name, descriptor, attributes| -> Result<Member<'_>> {
        let (name, descriptor) = (pool.add_text(name)?, pool.add_text(descriptor)?);
        Ok(Member { flags, name, descriptor, attributes })
    };
    let fields = [member(PRIVATE_STATIC, "isLoaded", "Z", Vec::new())?];
    let methods = [
        member(STATIC, "<clinit>", "()V", vec![initializer])?,
        member(PUBLIC_STATIC, HIT, DESCRIPTOR, vec![hit])?,
        member(PRIVATE_STATIC_NATIVE, NATIVE, DESCRIPTOR, Vec::new())?,
    ];
    let (own, parent) = (pool.add_named(CLASS, name)?, pool.add_named(CLASS, "java/lang/Object")?);

    let mut out = MAGIC.to_vec();
    put(&mut out, &VERSION);
    pool.put(&mut out);
    put(&mut out, &[PUBLIC_FINAL_SUPER_SYNTHETIC, own, parent, 0]);
    put_members(&mut out, &fields);
    put_members(&mut out, &methods);
    put_attributes(&mut out, &[]);
    Ok(out)
}

/// A `Code` attribute with one operand, one local variable and one stack map frame.
fn code(
    pool: &mut Pool<'_>,
    instructions: &[u8],
    handlers: &[[u16; 4]],
    frame: &[u8],
) -> Result<Attribute<'static>> {
    let mut body = Vec::new();
    put(&mut body, &[1, 1, 0, instructions.len() as u16]);
    body.extend(instructions);
    put(&mut body, &[handlers.len() as u16]);
    put(&mut body, handlers.as_flattened());

    let frames = [&[0, 1], frame].concat().into();
    put_attributes(&mut body, &[Attribute { name: pool.add_text("StackMapTable")?, body: frames }]);
    Ok(Attribute { name: pool.add_text("Code")?, body: body.into() })
}
