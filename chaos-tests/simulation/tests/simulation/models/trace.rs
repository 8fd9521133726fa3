use clicktally_simulation::trace::{TAIL_LINES, Trace};

#[test]
fn the_hash_covers_every_line_and_the_tail_the_last_hundred() {
    let run = |odd: u64| {
        let mut trace = Trace::default();
        (0..250).for_each(|n| trace.line(n, format_args!("line {}", if n == 3 { odd } else { n })));
        trace
    };
    assert_eq!(run(3).hash(), run(3).hash());
    assert_ne!(run(3).hash(), run(4).hash());
    assert_eq!(run(3).tail(), run(4).tail());
    assert_eq!((run(3).tail().len(), run(3).tail()[0].as_str()), (TAIL_LINES, "   0.150 line 150"));
}
