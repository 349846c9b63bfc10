//! Derives the page's colours from an accent.
//!
//! Contrast depends only on luminance (WCAG 2.2). Each variable of `app.css` therefore gets the accent's hue,
//! within a range of luminance that suits the fixed colours on it or behind it.

/// Red, green and blue in sRGB.
type Rgb = [u8; 3];
/// The lowest and the highest relative luminance.
type Range = (f64, f64);

/// Moves a colour into a range.
type Adjust = fn(Rgb, Range) -> Rgb;

/// The light theme's range of a ground for white text.
const FILL: Range = (0.0, 0.135);

/// Each variable with its adjustment and range in the light theme, and its range in the dark theme.
const VARIABLES: [(&str, Adjust, Range, Range); 5] = [
    ("accent", within, (0.0, 0.11), (0.47, 1.0)),
    ("fill", within, FILL, (0.14, 0.14)),
    ("bubble", within, FILL, (0.1, 0.1)),
    ("deep", within, (0.0, 0.07), (0.06, 0.06)),
    ("selected", tint, (0.83, 1.0), (0.03, 0.03)),
];

/// Returns a CSS rule that sets the variables.
pub(super) fn rule([light, dark]: [Rgb; 2]) -> String {
    let declarations = VARIABLES.map(|(name, adjust, in_light, in_dark)| {
        let light = hex(adjust(light, in_light));
        let dark = hex(within(dark, in_dark));
        format!("--{name}:light-dark({light},{dark})")
    });
    format!(":root{{{}}}\n", declarations.join(";"))
}

pub(super) fn hex([red, green, blue]: Rgb) -> String {
    format!("#{red:02x}{green:02x}{blue:02x}")
}

/// Dims or brightens a colour until its luminance is in the range. It adds white once a channel is at its
/// maximum.
fn within(color: Rgb, (lowest, highest): Range) -> Rgb {
    let light = color.map(to_linear);
    let target = luminance(light).clamp(lowest, highest);
    let brightest = light.into_iter().fold(f64::EPSILON, f64::max);
    let factor = (target / luminance(light).max(f64::EPSILON)).min(1.0 / brightest);
    let scaled = light.map(|channel| channel * factor);
    let white = (target - luminance(scaled)) / (1.0 - luminance(scaled)).max(f64::EPSILON);
    scaled.map(|channel| from_linear(channel + (1.0 - channel) * white))
}

/// Thins the fill with white, as a translucent layer would. Brightening a dark colour that far would make it
/// neon.
fn tint(color: Rgb, (lowest, _): Range) -> Rgb {
    let fill = within(color, FILL);
    let thinned = |percent: u16| fill.map(|channel| 255 - (u16::from(255 - channel) * percent / 100) as u8);
    let mut tints = (0..=20).rev().map(thinned);
    tints
        .find(|tint| luminance(tint.map(to_linear)) >= lowest)
        .unwrap_or([255; 3])
}

fn luminance([red, green, blue]: [f64; 3]) -> f64 {
    0.2126 * red + 0.7152 * green + 0.0722 * blue
}

fn to_linear(channel: u8) -> f64 {
    let value = f64::from(channel) / 255.0;
    if value <= 0.04045 {
        value / 12.92
    } else {
        ((value + 0.055) / 1.055).powf(2.4)
    }
}

fn from_linear(light: f64) -> u8 {
    let value = if light <= 0.003_130_8 {
        light * 12.92
    } else {
        1.055 * light.powf(1.0 / 2.4) - 0.055
    };
    (value * 255.0).round() as u8
}

#[cfg(test)]
mod tests {
    use super::*;

    fn contrast(one: Rgb, other: Rgb) -> f64 {
        let [one, other] = [one, other].map(|color| luminance(color.map(to_linear)) + 0.05);
        one.max(other) / one.min(other)
    }

    #[test]
    fn text_is_readable_with_any_accent() {
        // From the style sheets: white and the time in a bubble, and each theme's darkest or lightest ground
        // and text.
        let white = [0xff; 3];
        let time = [0xe3, 0xec, 0xff];
        let light = ([0xee, 0xf1, 0xf6], [0x56, 0x60, 0x70]);
        let dark = ([0x24, 0x2a, 0x34], [0xa5, 0xaf, 0xbe]);
        for number in 0..16 * 16 * 16_u32 {
            let color = [number >> 8, (number >> 4) & 15, number & 15].map(|digit| (digit * 17) as u8);
            for (colors, (ground, quiet)) in [
                (VARIABLES.map(|(_, adjust, range, _)| adjust(color, range)), light),
                (VARIABLES.map(|(.., range)| within(color, range)), dark),
            ] {
                let [accent, fill, bubble, deep, selected] = colors;
                for (text, behind) in [
                    (accent, ground),
                    (accent, selected),
                    (quiet, selected),
                    (white, fill),
                    (time, bubble),
                    (time, deep),
                ] {
                    assert!(contrast(text, behind) >= 4.5, "{color:?}: {text:?} on {behind:?}");
                }
            }
        }
    }

    #[test]
    fn selection_is_a_pale_tint() {
        for accent in [[0x0b, 0x7a, 0x5c], [0x00, 0xff, 0x00], [0xee, 0xff, 0x00]] {
            let [.., (_, adjust, range, _)] = VARIABLES;
            let [red, green, blue] = adjust(accent, range);
            assert!(
                green >= red.max(blue) && (8..=40).contains(&(green - red.min(blue))),
                "{accent:?}"
            );
        }
    }

    #[test]
    fn readable_accent_is_kept_and_others_keep_their_hue() {
        let css = rule([[0x7a, 0x1f, 0x5c], [0xff, 0xff, 0x00]]);
        assert!(
            css.starts_with(":root{--accent:light-dark(#7a1f5c,#ffff00);"),
            "{css}"
        );
        assert!(css.contains("--fill:light-dark(#7a1f5c,#6c6c00);"), "{css}");
    }
}
