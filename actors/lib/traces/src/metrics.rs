//! Converts the daemon's Prometheus text to OTLP metrics with the same names and labels.
//!
//! The samples of a family follow its `TYPE` line, and those of one histogram are adjacent, with
//! the buckets in ascending order.

use crate::span::text_attribute;
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::metrics::v1::metric::Data;
use opentelemetry_proto::tonic::metrics::v1::number_data_point::Value;
use opentelemetry_proto::tonic::metrics::v1::{
    AggregationTemporality, Gauge, Histogram, HistogramDataPoint, Metric, NumberDataPoint, Sum,
};

/// One line with a value.
struct Sample<'a> {
    name: &'a str,
    /// The labels other than `le`.
    attributes: Vec<KeyValue>,
    /// The upper bound of a bucket.
    bound: Option<f64>,
    value: f64,
}

/// Returns the families that have samples. Counters and histograms count from `start_nanos`.
pub(crate) fn convert(text: &str, start_nanos: u64, now_nanos: u64) -> Vec<Metric> {
    let mut metrics = Vec::new();
    let mut help = ("", "");
    let mut family = None;
    for line in text.lines() {
        if let Some(rest) = line.strip_prefix("# HELP ") {
            help = rest.split_once(' ').unwrap_or_default();
        } else if let Some(rest) = line.strip_prefix("# TYPE ") {
            let (name, kind) = rest.split_once(' ').unwrap_or_default();
            let description = if help.0 == name { help.1 } else { "" }.to_owned();
            let name = name.to_owned();
            let data = empty_data(kind);
            family = Some(Metric { name, description, data, ..Default::default() });
        } else if let Some(sample) = parse(line) {
            metrics.extend(family.take());
            if let Some(Metric { name, data: Some(data), .. }) = metrics.last_mut()
                && let Some(suffix) = sample.name.strip_prefix(name.as_str())
            {
                add(data, suffix, sample, start_nanos, now_nanos);
            }
        }
    }
    metrics.retain(|metric| metric.data.is_some());
    metrics
}

fn empty_data(kind: &str) -> Option<Data> {
    let aggregation_temporality = AggregationTemporality::Cumulative.into();
    Some(match kind {
        "gauge" => Data::Gauge(Gauge::default()),
        "counter" => {
            Data::Sum(Sum { data_points: Vec::new(), aggregation_temporality, is_monotonic: true })
        }
        "histogram" => {
            Data::Histogram(Histogram { data_points: Vec::new(), aggregation_temporality })
        }
        _ => return None,
    })
}

fn add(data: &mut Data, suffix: &str, sample: Sample<'_>, start_nanos: u64, now_nanos: u64) {
    let Sample { attributes, bound, value, .. } = sample;
    match data {
        Data::Gauge(Gauge { data_points }) | Data::Sum(Sum { data_points, .. })
            if suffix.is_empty() =>
        {
            data_points.push(NumberDataPoint {
                attributes,
                start_time_unix_nano: start_nanos,
                time_unix_nano: now_nanos,
                value: Some(Value::AsDouble(value)),
                ..Default::default()
            });
        }
        Data::Histogram(Histogram { data_points, .. }) => {
            if data_points.last().is_none_or(|point| point.attributes != attributes) {
                data_points.push(HistogramDataPoint {
                    attributes,
                    start_time_unix_nano: start_nanos,
                    time_unix_nano: now_nanos,
                    ..Default::default()
                });
            }
            match (data_points.last_mut(), suffix, bound) {
                (Some(point), "_sum", _) => point.sum = Some(value),
                // A bucket of Prometheus includes the lower ones, and one of OTLP does not.
                (Some(point), "_bucket", Some(bound)) => {
                    let count = (value as u64).saturating_sub(point.count);
                    point.count += count;
                    point.bucket_counts.push(count);
                    point.explicit_bounds.extend(bound.is_finite().then_some(bound));
                }
                _ => {}
            }
        }
        _ => {}
    }
}

/// Parses `name{label="value",…} number`.
fn parse(line: &str) -> Option<Sample<'_>> {
    if line.starts_with('#') {
        return None;
    }
    let (series, value) = line.rsplit_once(' ')?;
    let (name, mut labels) = series.split_once('{').unwrap_or((series, ""));
    let mut sample =
        Sample { name, attributes: Vec::new(), bound: None, value: value.parse().ok()? };
    while let Some((label, quoted)) = labels.split_once("=\"") {
        let (text, rest) = unquote(quoted)?;
        match label {
            "le" => sample.bound = text.parse().ok(),
            _ => sample.attributes.push(text_attribute(label, &text)),
        }
        labels = rest.trim_start_matches(',');
    }
    Some(sample)
}

/// Returns the text before the closing quote, and the rest.
fn unquote(quoted: &str) -> Option<(String, &str)> {
    let mut text = String::new();
    let mut chars = quoted.chars();
    loop {
        match chars.next()? {
            '"' => return Some((text, chars.as_str())),
            '\\' => {
                text.push(chars.next().map(|escaped| if escaped == 'n' { '\n' } else { escaped })?)
            }
            other => text.push(other),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_and_gauges_keep_their_names_and_labels() {
        let text = r#"# HELP a_total All of them.
# TYPE a_total counter
a_total{x="a \"b\", c=\"\\\n}",y=""} 3

# TYPE empty gauge
# TYPE other summary
other{quantile="0.5"} 1
# TYPE b gauge
b -1.5
"#;
        let [counter, gauge] = &convert(text, 1, 2)[..] else { panic!() };
        assert_eq!((&*counter.name, &*counter.description), ("a_total", "All of them."));
        let Some(Data::Sum(Sum { data_points, is_monotonic: true, .. })) = &counter.data else {
            panic!("{counter:?}")
        };
        let point = NumberDataPoint {
            attributes: vec![text_attribute("x", "a \"b\", c=\"\\\n}"), text_attribute("y", "")],
            start_time_unix_nano: 1,
            time_unix_nano: 2,
            value: Some(Value::AsDouble(3.0)),
            ..Default::default()
        };
        assert_eq!(data_points, &[point]);
        assert_eq!((&*gauge.name, &*gauge.description), ("b", ""));
        let Some(Data::Gauge(Gauge { data_points })) = &gauge.data else { panic!("{gauge:?}") };
        assert_eq!(data_points[0].value, Some(Value::AsDouble(-1.5)));
    }

    #[test]
    fn the_buckets_of_a_histogram_become_disjoint() {
        let text = r#"# TYPE h histogram
h_bucket{op="a",le="0.1"} 2
h_bucket{op="a",le="1"} 2
h_bucket{op="a",le="+Inf"} 5
h_sum{op="a"} 9.5
h_count{op="a"} 5
h_bucket{op="b",le="+Inf"} 1
"#;
        let metrics = convert(text, 1, 2);
        let Some(Data::Histogram(histogram)) = &metrics[0].data else { panic!("{metrics:?}") };
        let [a, b] = &histogram.data_points[..] else { panic!("{histogram:?}") };
        assert_eq!((&a.explicit_bounds, &a.bucket_counts), (&vec![0.1, 1.0], &vec![2, 0, 3]));
        assert_eq!((a.count, a.sum, b.count), (5, Some(9.5), 1));
        assert_eq!(b.attributes, [text_attribute("op", "b")]);
    }
}
