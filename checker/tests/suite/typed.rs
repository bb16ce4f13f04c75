//! The typed interface, compared with a brute-force search and tested on its boundary cases.

use checker::budget::{Budget, Exhausted};
use checker::typed::{
    Operation, Specification, Verdict, check_operations, check_operations_by_key,
};

use crate::support::histories_wanted;
use crate::support::random::Random;

/// A stack of at most two values: no built-in model has its behaviour.
struct BoundedStack {
    declares_reads: bool,
}

const STACK: BoundedStack = BoundedStack { declares_reads: true };

#[derive(Clone, Copy, Debug, PartialEq)]
enum Request {
    /// Returns the value, or `None` if the stack is full.
    Push(usize),
    Pop,
    Peek,
}

/// A key and a request.
type Input = (usize, Request);
type Op = Operation<Input, Option<usize>, usize>;

fn execute(stack: &mut Vec<usize>, request: Request) -> Option<usize> {
    match request {
        Request::Push(_) if stack.len() == 2 => None,
        Request::Push(value) => {
            stack.push(value);
            Some(value)
        }
        Request::Pop => stack.pop(),
        Request::Peek => stack.last().copied(),
    }
}

impl Specification for BoundedStack {
    type State = Vec<usize>;
    type Input = Input;
    type Output = Option<usize>;

    fn initial(&self) -> Vec<usize> {
        Vec::new()
    }

    fn step(
        &self,
        state: &Vec<usize>,
        &(_, request): &Input,
        output: Option<&Option<usize>>,
    ) -> Option<Vec<usize>> {
        let mut stack = state.clone();
        let expected = execute(&mut stack, request);
        output.is_none_or(|output| *output == expected).then_some(stack)
    }

    fn is_read_only(&self, &(_, request): &Input) -> bool {
        self.declares_reads && request == Request::Peek
    }
}

/// Tries every order of all keys together. Only operations that return by `cut` must take effect.
fn brute_force(remaining: &[Op], stacks: &[Vec<usize>; 2], cut: usize) -> bool {
    let returns = remaining.iter().filter_map(|op| op.response).map(|(_, time)| time);
    let Some(deadline) = returns.filter(|&time| time <= cut).min() else { return true };
    remaining.iter().enumerate().filter(|(_, op)| op.call_time <= deadline).any(|(index, op)| {
        let (mut rest, mut stacks) = (remaining.to_vec(), stacks.clone());
        rest.remove(index);
        let expected = execute(&mut stacks[op.input.0], op.input.1);
        op.response.is_none_or(|(output, _)| output == expected) && brute_force(&rest, &stacks, cut)
    })
}

/// A shuffled history with many equal timestamps, indeterminate operations and some wrong outputs.
fn random_history(keys: usize, random: &mut Random) -> Vec<Op> {
    let (mut stacks, mut history, mut now) = ([Vec::new(), Vec::new()], Vec::new(), 3);
    for _ in 0..random.below(9) {
        now += random.below(3);
        let request = [Request::Push(random.below(2)), Request::Pop, Request::Peek];
        let input = (random.below(keys), request[random.below(3)]);
        let (call_time, return_time) = (now - random.below(4), now + random.below(4));
        let is_indeterminate = random.chance(20);
        let is_lost = is_indeterminate && random.chance(50);
        let mut output = if is_lost { None } else { execute(&mut stacks[input.0], input.1) };
        if random.chance(20) {
            output = [None, Some(0), Some(1)][random.below(3)];
        }
        let operation = match is_indeterminate {
            true => Operation::indeterminate(input, call_time),
            false => Operation::completed(input, output, call_time, return_time),
        };
        history.insert(random.below(history.len() + 1), operation);
    }
    history
}

#[test]
fn agree_with_brute_force_on_typed_operations() {
    let (mut valid, mut invalid) = (0, 0);
    for seed in 0..histories_wanted(4_000) as u64 {
        let random = &mut Random::new(seed);
        let keys = 1 + random.below(2);
        let history = random_history(keys, random);
        let stack = BoundedStack { declares_reads: random.chance(50) };
        let verdict = match keys {
            1 => check_operations(&stack, &history, &Budget::unlimited()),
            _ => check_operations_by_key(&stack, &history, |input| input.0, &Budget::unlimited()),
        };
        let context = format!("seed {seed}: {verdict:?} for {history:?}");
        let is_valid = |history: &[Op], cut| brute_force(history, &Default::default(), cut);
        match verdict.unwrap() {
            Verdict::Linearizable => {
                assert!(is_valid(&history, usize::MAX), "{context}");
                valid += 1;
            }
            Verdict::NotLinearizable(found) => {
                // The culprit's return is the earliest point of failure.
                let (_, cut) = history[found.culprit].response.unwrap();
                assert!(is_valid(&history, cut - 1) && !is_valid(&history, cut), "{context}");
                let shown: Vec<Op> = found.operations.iter().map(|&i| history[i].clone()).collect();
                assert!(!is_valid(&shown, cut) && !is_valid(&shown, usize::MAX), "{context}");
                assert!(found.operations.contains(&found.culprit), "{context}");
                invalid += 1;
            }
            _ => panic!("{context}"),
        }
    }
    assert!(valid * 10 > invalid && invalid * 10 > valid, "{valid} valid, {invalid} invalid");
}

/// A push during [10, 20], and a peek that finds the stack empty.
fn push_and_empty_peek(call_time: usize, return_time: usize) -> [Op; 2] {
    [
        Operation::completed((0, Request::Push(1)), Some(1), 10, 20),
        Operation::completed((0, Request::Peek), None, call_time, return_time),
    ]
}

#[test]
fn operations_that_share_a_timestamp_are_concurrent() {
    let check = |history: [Op; 2]| check_operations(&STACK, &history, &Budget::unlimited());
    assert_eq!(check(push_and_empty_peek(20, 20)), Ok(Verdict::Linearizable));
    std::assert_matches!(check(push_and_empty_peek(21, 21)), Ok(Verdict::NotLinearizable(_)));
}

#[test]
fn a_return_before_its_call_is_an_error() {
    let result = check_operations(&STACK, &push_and_empty_peek(30, 29), &Budget::unlimited());
    assert_eq!(result.unwrap_err().to_string(), "operation 1 returns before it is called");
}

#[test]
fn counterexamples_omit_irrelevant_reads_other_keys_and_later_calls() {
    let mut history = push_and_empty_peek(40, 50).to_vec();
    history.push(Operation::completed((0, Request::Peek), Some(1), 25, 30));
    history.push(Operation::completed((1, Request::Pop), None, 25, 30));
    history.push(Operation::completed((0, Request::Pop), Some(1), 60, 70));
    let verdict = check_operations_by_key(&STACK, &history, |input| input.0, &Budget::unlimited());
    let Ok(Verdict::NotLinearizable(found)) = verdict else { panic!("{verdict:?}") };
    assert_eq!((found.culprit, found.operations), (1, vec![0, 1]));
}

#[test]
fn an_exhausted_budget_gives_unknown() {
    let stopped = Budget { should_stop: &|| true, bytes_max: u64::MAX };
    let no_memory = Budget { should_stop: &|| false, bytes_max: 1 };
    for (budget, expected) in [(stopped, Exhausted::Stopped), (no_memory, Exhausted::Bytes)] {
        let verdict = check_operations(&STACK, &push_and_empty_peek(30, 40), &budget);
        assert_eq!(verdict, Ok(Verdict::Unknown(expected)));
    }
}
