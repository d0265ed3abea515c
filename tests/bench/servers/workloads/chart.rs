//! A horizontal bar chart of ratios, as a self-contained SVG image.
//!
//! An embedded image can query the system's colour scheme but not the page's, so the chart never relies on the page's
//! background.

const WIDTH: usize = 680;
const MARGIN: usize = 16;
const ROW_HEIGHT: usize = 22;
const BAR_HEIGHT: usize = 14;

/// The area of the bars. Names are to its left, and the longest bar's value is to its right.
const LEFT: usize = 136;
const TOP: usize = 56;
const MAX_BAR_WIDTH: f64 = 480.0;

const STYLE: &str = "\
svg{--paper:#fff;--ink:#1f2328;--faster:#2a78c5;--slower:#d9822b}
@media(prefers-color-scheme:dark){svg{--paper:#0d1117;--ink:#e6edf3}}
text{font:13px system-ui,sans-serif;fill:var(--ink);stroke:var(--paper);stroke-width:4px;paint-order:stroke}
line{stroke:var(--ink);stroke-dasharray:3 3}
.paper{fill:var(--paper)}.faster{fill:var(--faster)}.slower{fill:var(--slower)}.bold{font-weight:600}";

/// Draws a bar for each name and ratio, and a line at 1x. The last bar is emphasized as the summary.
pub fn svg(title: &str, bars: &[(&str, f64)]) -> String {
    let highest = bars.iter().map(|(_, ratio)| *ratio).fold(1.0, f64::max);
    let width_of = |ratio: f64| (ratio / highest * MAX_BAR_WIDTH).round() as usize;
    let bottom = TOP + bars.len() * ROW_HEIGHT;
    let height = bottom + MARGIN;
    let title = escape(title);
    let mut shapes = vec![
        format!(
            r#"<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}" role="img">"#
        ),
        format!("<title>{title}</title>"),
        format!("<style>\n{STYLE}\n</style>"),
        format!(r#"<rect class="paper" width="{WIDTH}" height="{height}" rx="6"/>"#),
    ];
    // Text comes last, so that its outline hides the line behind it.
    let mut texts = vec![format!(
        r#"<text class="bold" x="{MARGIN}" y="26">{title}</text>"#
    )];
    for (index, &(name, ratio)) in bars.iter().enumerate() {
        let y = TOP + index * ROW_HEIGHT + (ROW_HEIGHT - BAR_HEIGHT) / 2;
        let (width, baseline) = (width_of(ratio), y + BAR_HEIGHT - 2);
        // Ratios that round to 1.00 are not coloured as slower.
        let class = if ratio < 0.995 { "slower" } else { "faster" };
        let is_last = index + 1 == bars.len();
        let weight = if is_last { r#" class="bold""# } else { "" };
        shapes.push(format!(
            r#"<rect class="{class}" x="{LEFT}" y="{y}" width="{width}" height="{BAR_HEIGHT}"/>"#
        ));
        texts.push(format!(
            r#"<text{weight} x="{}" y="{baseline}" text-anchor="end">{}</text>"#,
            LEFT - 8,
            escape(name),
        ));
        texts.push(format!(
            r#"<text{weight} x="{}" y="{baseline}">{ratio:.2}x</text>"#,
            LEFT + width + 6,
        ));
    }
    let x = LEFT + width_of(1.0);
    shapes.push(format!(
        r#"<line x1="{x}" y1="{TOP}" x2="{x}" y2="{bottom}"/>"#
    ));
    texts.push(format!(
        r#"<text x="{x}" y="{}" text-anchor="middle">1x</text>"#,
        TOP - 6
    ));
    format!("{}\n{}\n</svg>\n", shapes.join("\n"), texts.join("\n"))
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bars_and_the_line_have_the_same_scale() {
        let svg = svg("a < b", &[("half", 0.5), ("double", 2.0)]);
        for part in [
            "<title>a &lt; b</title>",
            r#"<rect class="slower" x="136" y="60" width="120""#,
            r#"<rect class="faster" x="136" y="82" width="480""#,
            r#"<line x1="376""#,
            ">0.50x</text>",
        ] {
            assert!(svg.contains(part), "{part} is not in {svg}");
        }
    }
}
