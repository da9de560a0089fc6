//! Differences of two texts as a unified diff, in the format of `diff -u`.
use similar::TextDiff;

/// Returns the changes from one text to another, without the lines that name the files. It is empty if there are none.
pub fn diff(old: &str, new: &str) -> String {
    let old: Vec<&str> = old.lines().collect();
    let new: Vec<&str> = new.lines().collect();
    TextDiff::from_slices(&old, &new).unified_diff().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_have_context_and_positions() {
        let old = "a\nb\nc\nd\ne\nf\ng\nh\ni\nj\nk\nl\n";
        let new = "a\nB\nc\nd\ne\nf\ng\nh\ni\nj\nl\nm\n";
        let expected = "@@ -1,5 +1,5 @@\n a\n-b\n+B\n c\n d\n e\n@@ -8,5 +8,5 @@\n h\n i\n j\n-k\n l\n+m\n";
        assert_eq!(diff(old, new), expected);
        assert_eq!(diff(old, old), "");
    }

    #[test]
    fn a_new_text_is_added_as_a_whole() {
        assert_eq!(diff("", "a\nb\n"), "@@ -0,0 +1,2 @@\n+a\n+b\n");
        assert_eq!(diff("a\n", ""), "@@ -1 +0,0 @@\n-a\n");
        assert_eq!(diff("", ""), "");
    }

    #[test]
    fn moved_lines_keep_what_is_between_them() {
        assert_eq!(diff("x\na\nb\n", "a\nb\nx\n"), "@@ -1,3 +1,3 @@\n-x\n a\n b\n+x\n");
    }

    #[test]
    fn long_changes_are_replaced_as_a_whole() {
        let lines = |mark: &str| {
            (0..3000)
                .map(|line| format!("{mark}{}\n", line % 7))
                .collect::<String>()
        };
        let (old, new) = (lines("a"), lines("b"));
        let text = diff(&old, &new);
        assert!(text.starts_with("@@ -1,3000 +1,3000 @@\n-a0\n"), "{}", &text[..40]);
        assert_eq!(text.lines().count(), 6001);
    }
}
